-- Three GIN indexes: jsonb, full text and trigrams.  The 2,000 sample documents have 150 words each,
-- of which few are frequent and many are rare.

CREATE EXTENSION IF NOT EXISTS pg_trgm;

CREATE TABLE sample AS
  SELECT n, array_to_string(w[1:10], ' ') AS title, array_to_string(w, ' ') AS body,
         jsonb_object(ARRAY(SELECT 'key' || k FROM generate_series(1, 20) k), w[1:20]) AS attributes
  FROM (SELECT n, array_agg(translate(left(md5(floor(20000 ^ random())::text), 7), '0123456789', 'ilmnoprstu')) AS w
        FROM generate_series(1, 2000) n, generate_series(1, 150) GROUP BY n) words;
ALTER TABLE sample ADD PRIMARY KEY (n);

CREATE TABLE document (id bigserial PRIMARY KEY, title text, body text, attributes jsonb);
CREATE INDEX ON document USING gin (attributes);
CREATE INDEX ON document USING gin (to_tsvector('english', body));
CREATE INDEX ON document USING gin (title gin_trgm_ops);
