{{ config(materialized='view') }}
select * from {{ ref('raw_sales') }} where day <= {{ env_var('DAY') }}
