-- A table with eight indexes.  One of them is on updated_at, so no update is HOT.

CREATE TABLE ticket (id bigserial PRIMARY KEY, token uuid UNIQUE DEFAULT gen_random_uuid(), account int, owner int,
  email text, state int DEFAULT 0, body text DEFAULT repeat('text ', 40),
  created_at timestamptz DEFAULT clock_timestamp(), updated_at timestamptz DEFAULT clock_timestamp());
CREATE INDEX ON ticket (account, created_at);
CREATE INDEX ON ticket (owner);
CREATE INDEX ON ticket (lower(email));
CREATE INDEX ON ticket (account, state);
CREATE INDEX ON ticket (created_at);
CREATE INDEX ON ticket (updated_at);

INSERT INTO ticket (account, owner, email)
  SELECT random() * 1000, random() * 10000, i || '@example.com' FROM generate_series(1, 30000) i;
