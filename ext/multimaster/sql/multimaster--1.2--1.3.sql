/* ext/multimaster/sql/multimaster--1.2--1.3.sql */

-- complain if script is sourced in psql, rather than via ALTER EXTENSION
\echo Use "ALTER EXTENSION multimaster UPDATE TO '1.3'" to load this file. \quit

/*
 * No object is new.  From this version on the WAL tells in another way what a node
 * has applied of its own clients' commits (src/node/position.c), where wal_level is
 * logical: earlier releases cannot read it.
 */

/*
 * No plan depends on their statistics, and they are emptied as a whole.  Only versions of rows
 * are replaced before that.  PostgreSQL freezes all the same what stays for long.
 */
ALTER TABLE mtm.journal1 SET (autovacuum_enabled = off);
ALTER TABLE mtm.journal2 SET (autovacuum_enabled = off);
ALTER TABLE mtm.journal3 SET (autovacuum_enabled = off);
ALTER TABLE mtm.row_versions1 SET (autovacuum_analyze_threshold = 2147483647, autovacuum_vacuum_insert_threshold = -1);
ALTER TABLE mtm.row_versions2 SET (autovacuum_analyze_threshold = 2147483647, autovacuum_vacuum_insert_threshold = -1);
ALTER TABLE mtm.row_versions3 SET (autovacuum_analyze_threshold = 2147483647, autovacuum_vacuum_insert_threshold = -1);
