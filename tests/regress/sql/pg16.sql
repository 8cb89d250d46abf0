-- What PostgreSQL 16 brought.
\getenv include REGRESS_INCLUDE
\set start :include/start.inc
\i :start
CREATE SCHEMA v16;
SET search_path = v16;

-- indexes that are only to be told of new ranges
CREATE TABLE log (id int PRIMARY KEY, at int, t text) WITH (fillfactor = 50);
CREATE INDEX ON log USING brin (at);
INSERT INTO log SELECT i, i, 't' FROM generate_series(1, 100) i;
UPDATE log SET at = at + 1000 WHERE id % 7 = 0;
SET enable_seqscan = off;
SELECT count(*) FROM log WHERE at > 1000;
RESET enable_seqscan;

-- roles: options of a membership, and who may make roles
CREATE ROLE regress_maker CREATEROLE;
GRANT CREATE ON DATABASE regression TO regress_maker WITH GRANT OPTION;
SET ROLE regress_maker;
SET createrole_self_grant = 'set, inherit';
CREATE ROLE regress_made;
CREATE ROLE regress_made2;
GRANT regress_made TO regress_made2 WITH INHERIT FALSE, SET TRUE;
CREATE SCHEMA AUTHORIZATION regress_made;
RESET ROLE;
RESET createrole_self_grant;
CREATE VIEW memberships AS SELECT r.rolname AS role, m.rolname AS member, g.rolname AS grantor, admin_option, inherit_option, set_option
FROM pg_auth_members JOIN pg_roles r ON r.oid = roleid JOIN pg_roles m ON m.oid = member JOIN pg_roles g ON g.oid = grantor
WHERE r.rolname LIKE 'regress_ma%';
SELECT * FROM memberships ORDER BY role, member, grantor;
SELECT mtm.last_commit() AS token \gset
\c :node3
SELECT mtm.wait_for(:token);
SELECT * FROM v16.memberships ORDER BY role, member, grantor;
\c :node1
SET client_min_messages = warning;
SET search_path = v16;

\i :same
DROP SCHEMA v16, regress_made CASCADE;
REVOKE ALL ON DATABASE regression FROM regress_maker;
DROP ROLE regress_made, regress_made2, regress_maker;
\i :same
