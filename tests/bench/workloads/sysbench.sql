-- The statements of sysbench's oltp_write_only, on one table with uniformly distributed keys.

CREATE TABLE sb (id int PRIMARY KEY, k int NOT NULL, c char(120) NOT NULL, pad char(60) NOT NULL);
CREATE INDEX ON sb (k);

INSERT INTO sb SELECT i, random() * 100000, md5(i::text), md5(i::text) FROM generate_series(1, 100000) i;
