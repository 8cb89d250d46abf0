/* ext/multimaster/sql/multimaster--1.9--2.0.sql */

-- complain if script is sourced in psql, rather than via ALTER EXTENSION
\echo Use "ALTER EXTENSION multimaster UPDATE TO '2.0'" to load this file. \quit
