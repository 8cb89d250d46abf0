-- Runs k.cases on node 3, over connections to the others.  Without fences: what is
-- tested is certification.
\set ECHO none
SELECT mtm.last_commit() AS token \gset
\c :node3
SET client_min_messages = warning;
SET search_path = k;
SELECT mtm.wait_for(:token) AS arrived \gset
SELECT dblink_connect('a', :'node1') AS a, dblink_connect('b', :'node2') AS b, dblink_connect('a2', :'node1') AS a2 \gset
SELECT count(dblink_exec(c, 'SET search_path = k; SET client_min_messages = error; SET multimaster.ddl_precedence = on; SET multimaster.ddl_fence_timeout = 0; SET multimaster.row_fence_timeout = 0')) AS n FROM unnest('{a,a2,b}'::text[]) c \gset
\pset format unaligned
\pset fieldsep ' | '
\set ECHO all
SELECT id, conflict(id, a, b), a, b FROM cases ORDER BY id;
\set ECHO none
\pset format aligned
\set ECHO all
