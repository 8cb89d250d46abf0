# The models have columns and CTEs that are named like other models, which are built at the same time.
name: shop
profile: shop
flags:
  send_anonymous_usage_stats: false
models:
  shop:
    +materialized: table
    +persist_docs: {relation: true}
    +grants: {select: [pg_monitor]}
