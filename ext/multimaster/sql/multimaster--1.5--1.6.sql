/* ext/multimaster/sql/multimaster--1.5--1.6.sql */

-- complain if script is sourced in psql, rather than via ALTER EXTENSION
\echo Use "ALTER EXTENSION multimaster UPDATE TO '1.6'" to load this file. \quit
