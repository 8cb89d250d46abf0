CREATE TYPE state AS ENUM ('open', 'paid');
CREATE TABLE customer (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, name text);
CREATE TABLE invoice (id serial PRIMARY KEY, customer bigint REFERENCES customer, amount int, tax int, state state DEFAULT 'open');
INSERT INTO customer (name) VALUES ('Ada'), ('Grace');
INSERT INTO invoice (customer, amount) SELECT id, n * length(name) FROM customer, generate_series(1, 20) n;
