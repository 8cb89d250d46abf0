{{ config(materialized='materialized_view') }}
with latest as (select * from {{ ref('customers') }})
select customer, rank() over (order by revenue desc) as ranking from latest
