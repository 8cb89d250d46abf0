-- A read-mostly application.  A page view runs five queries, one of them on a table that is being written.

CREATE TABLE category (id int PRIMARY KEY, name text);
CREATE TABLE product (id int PRIMARY KEY, category int, price numeric, name text);
CREATE INDEX ON product (category, price);
CREATE TABLE shopper (id int PRIMARY KEY, name text);
CREATE TABLE inventory (product int PRIMARY KEY, quantity int);
CREATE TABLE purchase (id bigserial PRIMARY KEY, shopper int, product int, at timestamptz DEFAULT now());

INSERT INTO category SELECT i, md5(i::text) FROM generate_series(1, 1000) i;
INSERT INTO product SELECT i, 1 + i % 1000, 1 + i % 97, md5(i::text) FROM generate_series(1, 20000) i;
INSERT INTO shopper SELECT i, md5(i::text) FROM generate_series(1, 10000) i;
INSERT INTO inventory SELECT id, 1000000 FROM product;
