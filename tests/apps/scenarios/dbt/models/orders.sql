{{ config(indexes=[{'columns': ['id'], 'unique': true}], post_hook='analyze {{ this }}') }}
with customers as (select customer, count(*) as products from {{ ref('sales') }} group by 1)
select id, customer, products, amount as revenue from {{ ref('sales') }} join customers using (customer)
