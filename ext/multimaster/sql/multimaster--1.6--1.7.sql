/* ext/multimaster/sql/multimaster--1.6--1.7.sql */

-- complain if script is sourced in psql, rather than via ALTER EXTENSION
\echo Use "ALTER EXTENSION multimaster UPDATE TO '1.7'" to load this file. \quit

-- ---- sequences ----

CREATE FUNCTION mtm.apply_advance(seq_schema name, seq_name name, value int8, is_called bool, discard bool) RETURNS void
AS 'MODULE_PATHNAME', 'mtm_apply_advance' LANGUAGE C VOLATILE STRICT;

CREATE FUNCTION mtm.sequence_is_before(seq_schema name, seq_name name, value int8, is_called bool, version int8) RETURNS bool
AS 'MODULE_PATHNAME', 'mtm_sequence_is_before' LANGUAGE C VOLATILE STRICT;

-- The same rule as for pg_sequences.last_value
ALTER TABLE mtm.sequence_positions ENABLE ROW LEVEL SECURITY;
CREATE POLICY readable_sequences ON mtm.sequence_positions FOR SELECT USING (pg_catalog.has_sequence_privilege(
	(SELECT c.oid FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
	 WHERE n.nspname = seq_schema AND c.relname = seq_name AND c.relkind = 'S'), 'SELECT, USAGE'));
