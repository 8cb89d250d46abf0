with revenue as (select * from {{ ref('sales') }})
select product, count(*) as orders, count(distinct customer) as customers from revenue group by 1
