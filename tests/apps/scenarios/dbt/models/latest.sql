{{ config(materialized='incremental', incremental_strategy='merge', unique_key='customer') }}
select customer, max(id) as latest, count(*) as ranking from {{ ref('orders') }} group by 1
