-- The tables of tpcc.sql in a schema of their own, each with one partition for every third of the warehouses.

CREATE SCHEMA routed;
SET search_path = routed;
\ir tpcc.sql

DO $$
DECLARE name text; third int := (SELECT count(*) / 3 FROM warehouse);
BEGIN
  FOREACH name IN ARRAY '{warehouse,district,customer,history,stock,orders,new_order,line}'::text[] LOOP
    EXECUTE format('ALTER TABLE %I RENAME TO whole', name);
    EXECUTE format('CREATE TABLE %I (LIKE whole INCLUDING ALL) PARTITION BY RANGE (w)', name);
    FOR n IN 0..2 LOOP
      EXECUTE format('CREATE TABLE %I PARTITION OF %I FOR VALUES FROM (%s) TO (%s) WITH (fillfactor = %s)',
        name || '_' || n, name, 1 + n * third, 1 + (n + 1) * third, CASE name WHEN 'stock' THEN 90 ELSE 100 END);
    END LOOP;
    EXECUTE format('INSERT INTO %I TABLE whole', name);
    DROP TABLE whole;
  END LOOP;
END $$;
RESET search_path;
