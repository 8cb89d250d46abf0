{{ config(materialized='incremental', unique_key='day') }}
select day, count(*) as orders, count(distinct customer) as customers, sum(amount) as revenue from {{ ref('sales') }}
{% if is_incremental() %} where day >= (select max(day) from {{ this }}) {% endif %}
group by 1
