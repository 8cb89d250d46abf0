-- The five transactions of TPC-C as functions, with small warehouses and no think time.
-- The variable "warehouses" gives their number.

CREATE TABLE warehouse (w int PRIMARY KEY, tax numeric, ytd numeric, address text);
CREATE TABLE district (w int, d int, tax numeric, ytd numeric, next_o int, address text, PRIMARY KEY (w, d));
CREATE TABLE customer (w int, d int, c int, name text, balance numeric, payments int, data text, PRIMARY KEY (w, d, c));
CREATE INDEX ON customer (w, d, name);
CREATE TABLE history (w int, d int, c int, at timestamptz, amount numeric);
CREATE TABLE item (i int PRIMARY KEY, price numeric, name text);
CREATE TABLE stock (w int, i int, quantity int, ytd int, info text, PRIMARY KEY (w, i)) WITH (fillfactor = 90);
CREATE TABLE orders (w int, d int, o int, c int, at timestamptz, carrier int, PRIMARY KEY (w, d, o));
CREATE INDEX ON orders (w, d, c, o);
CREATE TABLE new_order (w int, d int, o int, PRIMARY KEY (w, d, o));
CREATE TABLE line (w int, d int, o int, n int, i int, amount numeric, delivered timestamptz, info text, PRIMARY KEY (w, d, o, n));

CREATE FUNCTION place(w_ int, d_ int, c_ int) RETURNS void LANGUAGE plpgsql SET enable_seqscan = off AS $$
DECLARE o_ int; i_ int := 0; price_ numeric; info_ text; lines int := 5 + floor(random() * 11);
BEGIN
  PERFORM tax FROM warehouse WHERE w = w_;
  PERFORM name FROM customer WHERE (w, d, c) = (w_, d_, c_);
  UPDATE district SET next_o = next_o + 1 WHERE (w, d) = (w_, d_) RETURNING next_o INTO o_;
  INSERT INTO orders VALUES (w_, d_, o_, c_, now());
  INSERT INTO new_order VALUES (w_, d_, o_);
  FOR n_ IN 1..lines LOOP
    i_ := (n_ - 1) * (5000 / lines) + 1 + floor(random() * (5000 / lines));
    SELECT price INTO price_ FROM item WHERE i = i_;
    UPDATE stock SET quantity = (quantity + 86) % 91, ytd = ytd + 5 WHERE (w, i) = (w_, i_) RETURNING left(info, 24) INTO info_;
    INSERT INTO line VALUES (w_, d_, o_, n_, i_, 5 * price_, NULL, info_);
  END LOOP;
END $$;

CREATE FUNCTION pay(w_ int, d_ int, c_ int) RETURNS void LANGUAGE plpgsql SET enable_seqscan = off AS $$
BEGIN
  UPDATE warehouse SET ytd = ytd + 10 WHERE w = w_;
  UPDATE district SET ytd = ytd + 10 WHERE (w, d) = (w_, d_);
  PERFORM c FROM customer WHERE (w, d, name) = (w_, d_, 'name' || c_ / 3);
  UPDATE customer SET balance = balance - 10, payments = payments + 1 WHERE (w, d, c) = (w_, d_, c_);
  INSERT INTO history VALUES (w_, d_, c_, now(), 10);
END $$;

CREATE FUNCTION deliver(w_ int, d_ int, c_ int) RETURNS void LANGUAGE plpgsql SET enable_seqscan = off AS $$
DECLARE o_ int; sum_ numeric;
BEGIN
  FOR each_d IN 1..10 LOOP
    SELECT o INTO o_ FROM new_order WHERE (w, d) = (w_, each_d) ORDER BY o LIMIT 1;
    DELETE FROM new_order WHERE (w, d, o) = (w_, each_d, o_);
    CONTINUE WHEN NOT FOUND;
    UPDATE orders SET carrier = d_ WHERE (w, d, o) = (w_, each_d, o_) RETURNING c INTO c_;
    WITH l AS (UPDATE line SET delivered = now() WHERE (w, d, o) = (w_, each_d, o_) RETURNING amount) SELECT sum(amount) INTO sum_ FROM l;
    UPDATE customer SET balance = balance + sum_ WHERE (w, d, c) = (w_, each_d, c_);
  END LOOP;
END $$;

CREATE FUNCTION status(w_ int, d_ int, c_ int) RETURNS void LANGUAGE plpgsql SET enable_seqscan = off AS $$
BEGIN
  PERFORM amount FROM line WHERE w = w_ AND d = d_ AND o = (SELECT max(o) FROM orders WHERE (w, d, c) = (w_, d_, c_));
END $$;

CREATE FUNCTION level(w_ int, d_ int, c_ int) RETURNS void LANGUAGE plpgsql SET enable_seqscan = off AS $$
BEGIN
  PERFORM count(DISTINCT i) FROM line l WHERE w = w_ AND d = d_ AND o > (SELECT next_o - 20 FROM district WHERE (w, d) = (w_, d_))
    AND (SELECT quantity FROM stock s WHERE (s.w, s.i) = (w_, l.i)) < 15;
END $$;

INSERT INTO warehouse SELECT w, 0.1, 0, repeat('w', 70) FROM generate_series(1, :warehouses) w;
INSERT INTO district SELECT w, d, 0.1, 0, 0, repeat('d', 70) FROM warehouse, generate_series(1, 10) d;
INSERT INTO customer SELECT w, d, c, 'name' || c / 3, 0, 0, repeat(md5(c::text), 15) FROM district, generate_series(1, 100) c;
INSERT INTO item SELECT i, 1 + i % 100, md5(i::text) FROM generate_series(1, 5000) i;
INSERT INTO stock SELECT w, i, i % 91, 0, repeat(name, 8) FROM warehouse, item ORDER BY w, i;

SELECT count(place(w, d, c)) FROM district, generate_series(1, 5) c;
