{{ config(indexes=[{'columns': ['orders']}]) }}
with orders as (select * from {{ ref('sales') }})
select customer, count(*) as orders, count(distinct product) as products, sum(amount) as revenue from orders group by 1
