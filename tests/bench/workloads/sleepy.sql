-- An index expression that sleeps for 1 ms.  Sleeps overlap as work on separate cores does, so a small
-- machine shows whether applying keeps up with many busy sessions.

CREATE FUNCTION slowly(n bigint) RETURNS bigint IMMUTABLE LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(0.001); RETURN n; END';
CREATE TABLE sleepy (id bigserial PRIMARY KEY);
CREATE INDEX ON sleepy (slowly(id));
