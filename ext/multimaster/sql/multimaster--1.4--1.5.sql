/* ext/multimaster/sql/multimaster--1.4--1.5.sql */

-- complain if script is sourced in psql, rather than via ALTER EXTENSION
\echo Use "ALTER EXTENSION multimaster UPDATE TO '1.5'" to load this file. \quit

/*
 * No object changes.  From here on entries of the log may be compressed
 * (src/capture/compression.c), which earlier releases cannot read.
 */
