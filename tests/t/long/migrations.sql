-- The steps of migrations.t.  Each begins at the left margin, and may continue on indented lines.
--
-- On a stock server no step may deadlock with the writers, which lock in these orders:
--
--	users, then orders, and also orders, then users for the foreign key check
--	users for reading, then users for writing
--	orders, then order_items, then products
--	orders, then regions or audit_log
--	events or metrics, then users for the foreign key check
--
-- So a step takes its strongest lock on a table first, and locks tables in these orders.  If it locks both users and
-- orders, users comes first and in a mode that admits foreign key checks.  It changes only rows with an ID below 1000.

-- Columns
ALTER TABLE users ADD COLUMN nickname varchar(50)
ALTER TABLE users ADD COLUMN active boolean DEFAULT true NOT NULL
ALTER TABLE orders ADD COLUMN created_at timestamp(6) DEFAULT now() NOT NULL, ADD COLUMN updated_at timestamp(6)
ALTER TABLE orders ADD COLUMN currency varchar(3) DEFAULT 'EUR' NOT NULL; ALTER TABLE orders ALTER currency TYPE varchar(8)
ALTER TABLE users ADD COLUMN token uuid DEFAULT gen_random_uuid() NOT NULL
ALTER TABLE users ADD COLUMN settings json DEFAULT '{}'
ALTER TABLE order_items ADD COLUMN doubled int GENERATED ALWAYS AS (quantity * 2) STORED
ALTER TABLE users RENAME COLUMN nickname TO display_name
UPDATE users SET display_name = 'user ' || id WHERE id < 1000
ALTER TABLE users ALTER COLUMN display_name SET DEFAULT ''
ALTER TABLE users ALTER COLUMN display_name DROP DEFAULT
ALTER TABLE orders ADD COLUMN channel text DEFAULT 'web'
ALTER TABLE orders ADD CONSTRAINT orders_channel_null CHECK (channel IS NOT NULL) NOT VALID
ALTER TABLE orders VALIDATE CONSTRAINT orders_channel_null
ALTER TABLE orders ALTER COLUMN channel SET NOT NULL; ALTER TABLE orders DROP CONSTRAINT orders_channel_null
ALTER TABLE orders ALTER COLUMN channel DROP NOT NULL
ALTER TABLE order_items ADD CONSTRAINT quantity_positive CHECK (quantity > 0)
ALTER TABLE order_items RENAME CONSTRAINT quantity_positive TO order_items_quantity_check
ALTER TABLE order_items DROP COLUMN doubled
ALTER TABLE products ADD COLUMN sku text; UPDATE products SET sku = 'P' || id; ALTER TABLE products ALTER sku SET NOT NULL

-- Types
ALTER TABLE users ALTER COLUMN display_name TYPE varchar(255)
ALTER TABLE users ALTER COLUMN email TYPE text
ALTER TABLE users ALTER settings DROP DEFAULT, ALTER settings TYPE jsonb USING settings::jsonb
ALTER TABLE orders ALTER COLUMN total TYPE numeric(12, 2)
ALTER TABLE order_items ALTER COLUMN quantity TYPE bigint
CREATE TYPE order_state AS ENUM ('new', 'paid', 'lost')
ALTER TABLE orders ADD COLUMN state order_state DEFAULT 'new' NOT NULL
ALTER TYPE order_state ADD VALUE 'shipped' AFTER 'paid'
ALTER TYPE order_state RENAME VALUE 'lost' TO 'canceled'
CREATE DOMAIN percent AS int; ALTER TABLE orders ADD COLUMN discount percent
ALTER DOMAIN percent ADD CONSTRAINT percent_range CHECK (VALUE BETWEEN 0 AND 100)

-- Indexes
CREATE INDEX index_orders_on_user_id ON orders (user_id)
CREATE UNIQUE INDEX index_users_on_email ON users (email)
CREATE INDEX users_email_like ON users (email text_pattern_ops); CREATE INDEX orders_created_at ON orders (created_at)
CREATE INDEX CONCURRENTLY index_order_items_on_order_id ON order_items (order_id)
CREATE UNIQUE INDEX CONCURRENTLY index_users_on_token ON users (token)
ALTER TABLE users ADD CONSTRAINT users_token_key UNIQUE USING INDEX index_users_on_token
CREATE INDEX CONCURRENTLY index_open_orders ON orders (user_id) INCLUDE (total) WHERE state = 'new'
CREATE INDEX index_users_on_lower_email ON users (lower(email))
CREATE INDEX index_users_on_settings ON users USING gin (settings)
ALTER INDEX index_orders_on_user_id RENAME TO ix_orders_user_id
ALTER INDEX ix_orders_user_id SET (fillfactor = 80)
ALTER TABLE products ADD CONSTRAINT products_sku_key UNIQUE (sku)
REINDEX INDEX CONCURRENTLY index_order_items_on_order_id
DROP INDEX CONCURRENTLY index_open_orders
DROP INDEX IF EXISTS users_email_like
ALTER TABLE users DROP CONSTRAINT users_token_key

-- Foreign keys
CREATE TABLE regions (id int PRIMARY KEY, name text NOT NULL); INSERT INTO regions VALUES (1, 'north'), (2, 'south')
ALTER TABLE orders ADD COLUMN region_id int DEFAULT 1
ALTER TABLE orders ADD CONSTRAINT fk_orders_region FOREIGN KEY (region_id) REFERENCES regions NOT VALID
ALTER TABLE orders VALIDATE CONSTRAINT fk_orders_region
ALTER TABLE orders ALTER CONSTRAINT fk_orders_region DEFERRABLE INITIALLY DEFERRED
ALTER TABLE order_items DROP CONSTRAINT order_items_product_id_fkey
ALTER TABLE order_items ADD CONSTRAINT fk_items_product FOREIGN KEY (product_id) REFERENCES products ON DELETE RESTRICT
LOCK TABLE orders; ALTER TABLE order_items DROP CONSTRAINT order_items_order_id_fkey,
	ADD CONSTRAINT fk_items_order FOREIGN KEY (order_id) REFERENCES orders ON DELETE CASCADE
LOCK TABLE users IN SHARE ROW EXCLUSIVE MODE; ALTER TABLE orders ADD COLUMN approver_id bigint REFERENCES users
ALTER TABLE orders ADD COLUMN payer_id bigint DEFAULT 1
LOCK TABLE users IN SHARE ROW EXCLUSIVE MODE;
	ALTER TABLE orders ADD CONSTRAINT fk_orders_payer FOREIGN KEY (payer_id) REFERENCES users NOT VALID
ALTER TABLE orders VALIDATE CONSTRAINT fk_orders_payer
ALTER TABLE users ADD COLUMN invited_by bigint REFERENCES users
CREATE TABLE favorites (user_id bigint REFERENCES users, product_id bigint REFERENCES products, PRIMARY KEY (user_id, product_id))
CREATE TABLE order_watchers (id bigint GENERATED BY DEFAULT AS IDENTITY PRIMARY KEY, user_id bigint NOT NULL, order_id bigint NOT NULL);
	ALTER TABLE order_watchers ADD UNIQUE (user_id, order_id);
	ALTER TABLE order_watchers ADD FOREIGN KEY (user_id) REFERENCES users DEFERRABLE INITIALLY DEFERRED;
	ALTER TABLE order_watchers ADD FOREIGN KEY (order_id) REFERENCES orders DEFERRABLE INITIALLY DEFERRED;
	CREATE INDEX ON order_watchers (order_id)
INSERT INTO favorites SELECT id, 1 FROM users WHERE id < 1000
ALTER TABLE favorites RENAME TO wishes; ALTER INDEX favorites_pkey RENAME TO wishes_pkey
ALTER TABLE orders DROP CONSTRAINT fk_orders_region

-- Functions and triggers
CREATE OR REPLACE FUNCTION touch() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.updated_at := now(); RETURN NEW; END';
	CREATE TRIGGER touch BEFORE INSERT OR UPDATE ON orders FOR EACH ROW EXECUTE FUNCTION touch()
CREATE OR REPLACE FUNCTION touch() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.updated_at := clock_timestamp(); RETURN NEW; END';
	DROP TRIGGER IF EXISTS touch ON orders;
	CREATE TRIGGER touch BEFORE INSERT ON orders FOR EACH ROW EXECUTE FUNCTION touch()
CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO audit_log (what) VALUES (TG_OP); RETURN NULL; END';
	CREATE TRIGGER audit AFTER INSERT ON orders FOR EACH ROW EXECUTE FUNCTION audit()
CREATE OR REPLACE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql
	AS 'BEGIN INSERT INTO audit_log (what) VALUES (TG_TABLE_NAME); RETURN NULL; END'
CREATE FUNCTION fold_email() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.email := lower(NEW.email); RETURN NEW; END';
	CREATE OR REPLACE TRIGGER fold_email BEFORE INSERT ON users FOR EACH ROW EXECUTE FUNCTION fold_email()
ALTER TABLE orders DISABLE TRIGGER audit; UPDATE orders SET state = 'paid' WHERE id < 1000; ALTER TABLE orders ENABLE TRIGGER audit
ALTER TRIGGER touch ON orders RENAME TO set_updated_at
DROP FUNCTION fold_email() CASCADE

-- Views
CREATE VIEW user_orders AS SELECT u.email, o.total FROM users u JOIN orders o ON o.user_id = u.id
CREATE OR REPLACE VIEW user_orders AS SELECT u.email, o.total, o.channel FROM users u JOIN orders o ON o.user_id = u.id
CREATE VIEW big_orders AS SELECT * FROM user_orders WHERE total > 100
CREATE MATERIALIZED VIEW revenue AS SELECT user_id, sum(total) FROM orders GROUP BY 1; CREATE UNIQUE INDEX ON revenue (user_id)
REFRESH MATERIALIZED VIEW CONCURRENTLY revenue
REFRESH MATERIALIZED VIEW revenue
ALTER VIEW big_orders RENAME TO large_orders

-- Privileges, comments and storage
CREATE ROLE reporting; GRANT USAGE ON SCHEMA public TO reporting
GRANT SELECT ON ALL TABLES IN SCHEMA public TO reporting
ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT SELECT ON TABLES TO reporting
REVOKE SELECT ON users FROM reporting; GRANT SELECT (id, display_name) ON users TO reporting
ALTER TABLE orders ENABLE ROW LEVEL SECURITY; CREATE POLICY paid ON orders FOR SELECT TO reporting USING (state = 'paid')
ALTER POLICY paid ON orders USING (state <> 'new')
COMMENT ON TABLE orders IS 'One row for each checkout'
COMMENT ON COLUMN users.email IS 'Used to log in'
ALTER TABLE users SET (fillfactor = 90, autovacuum_vacuum_scale_factor = 0.05)
ALTER TABLE users RESET (fillfactor)
ALTER TABLE orders ALTER COLUMN user_id SET STATISTICS 500
ALTER TABLE users ALTER COLUMN settings SET STORAGE EXTERNAL
CREATE STATISTICS orders_by_channel ON channel, state FROM orders
ANALYZE orders

-- Sequences and staging tables
CREATE SEQUENCE order_numbers START 1000; ALTER TABLE orders ADD COLUMN number bigint;
	ALTER TABLE orders ALTER number SET DEFAULT nextval('order_numbers')
ALTER SEQUENCE order_numbers OWNED BY orders.number
ALTER TABLE audit_log ALTER COLUMN id TYPE bigint; ALTER SEQUENCE audit_log_id_seq AS bigint
ALTER SEQUENCE audit_log_id_seq CACHE 10
CREATE TABLE staging_products (id serial PRIMARY KEY, name text, owner_id bigint REFERENCES users);
	INSERT INTO staging_products (name, owner_id) SELECT 'import ' || n, 1 FROM generate_series(1, 50) n
INSERT INTO products (id, name, sku) SELECT 100 + row_number() OVER (), name, name FROM staging_products; TRUNCATE staging_products
TRUNCATE staging_products RESTART IDENTITY; INSERT INTO staging_products (name) VALUES ('again')
CREATE SCHEMA archive; CREATE TABLE archive.orders AS SELECT id, total FROM orders WHERE id < 1000;
	ALTER TABLE archive.orders ADD PRIMARY KEY (id)
ALTER TABLE staging_products SET SCHEMA archive

-- Partitions
CREATE TABLE events_2 PARTITION OF events FOR VALUES FROM (200) TO (300)
CREATE TABLE events_3 (LIKE events INCLUDING ALL); ALTER TABLE events_3 ADD CONSTRAINT bounds CHECK (day >= 300 AND day < 400)
ALTER TABLE events ATTACH PARTITION events_3 FOR VALUES FROM (300) TO (400); ALTER TABLE events_3 DROP CONSTRAINT bounds
ALTER TABLE events ADD COLUMN payload jsonb
CREATE INDEX events_user_id ON events (user_id)
ALTER TABLE events DETACH PARTITION events_0 CONCURRENTLY
DROP TABLE events_0
CREATE TABLE events_default PARTITION OF events DEFAULT
CREATE TABLE events_4 PARTITION OF events FOR VALUES FROM (400) TO (500)
ALTER TABLE events DETACH PARTITION events_2; ALTER TABLE events_2 SET SCHEMA archive
TRUNCATE events_3
DROP TABLE events_3

-- pg_partman
INSERT INTO metrics VALUES (2, 125, 1); SELECT partman.run_maintenance('public.metrics')
INSERT INTO metrics VALUES (3, 145, 1)
CALL partman.run_maintenance_proc()
UPDATE partman.part_config SET retention = '120', premake = 6; SELECT partman.run_maintenance()
DROP TABLE metrics_p0
UPDATE partman.part_config SET retention = '90', retention_keep_table = false; SELECT partman.run_maintenance()
CREATE TABLE visits (id bigint PRIMARY KEY, user_id bigint REFERENCES users) PARTITION BY RANGE (id);
	SELECT partman.create_parent('public.visits', 'id', 'native', '1000')
INSERT INTO visits VALUES (3500, 1); UPDATE partman.part_config SET premake = 8, retention = NULL
CALL partman.run_maintenance_proc(p_analyze => true)

-- Cleaning up
ALTER TABLE orders DROP COLUMN channel CASCADE
DROP MATERIALIZED VIEW revenue
DROP TABLE wishes CASCADE
DROP TRIGGER audit ON orders; DROP FUNCTION audit()
DROP DOMAIN percent CASCADE
ALTER TABLE orders DROP COLUMN number
DROP SCHEMA archive CASCADE
DROP TABLE IF EXISTS regions CASCADE
