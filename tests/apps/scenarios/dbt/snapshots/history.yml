snapshots:
  - name: history
    relation: ref('customers')
    config: {unique_key: customer, strategy: check, check_cols: all}
