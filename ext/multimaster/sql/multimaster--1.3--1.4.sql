/* ext/multimaster/sql/multimaster--1.3--1.4.sql */

-- complain if script is sourced in psql, rather than via ALTER EXTENSION
\echo Use "ALTER EXTENSION multimaster UPDATE TO '1.4'" to load this file. \quit

CREATE FUNCTION mtm.page_digests(path text, key bytea, OUT length bigint, OUT digests bytea)
AS 'MODULE_PATHNAME', 'mtm_page_digests' LANGUAGE C VOLATILE STRICT;
COMMENT ON FUNCTION mtm.page_digests(text, bytea) IS
'a digest of each page of a file in the data directory, for "mtm node rebuild"';
-- who chooses the key can learn what a page holds
REVOKE ALL ON FUNCTION mtm.page_digests(text, bytea) FROM PUBLIC;

/*
 * From here on an asynchronous cluster remembers rows under other names (src/capture/row_key.c).
 * All nodes have the same rows now, so what they remember under the old ones is not needed.
 */

-- Room for updates, which LIKE had not passed on
ALTER TABLE mtm.row_versions1 SET (fillfactor = 80);
ALTER TABLE mtm.row_versions2 SET (fillfactor = 80);
ALTER TABLE mtm.row_versions3 SET (fillfactor = 80);
