/* ext/bdr/sql/bdr--1.0--1.1.sql */

\echo Use "ALTER EXTENSION bdr UPDATE TO '1.1'" to load this file. \quit

-- column_name is ignored: versions are stored outside the table, so no column is added
CREATE OR REPLACE FUNCTION bdr.alter_table_conflict_detection(relation regclass, method text, column_name name DEFAULT NULL)
RETURNS bool
LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
	IF method IN ('row_version', 'row_origin') THEN
		-- Confirming the default is not DDL, and works while a node is down
		IF EXISTS (SELECT FROM pg_seclabel l
				   WHERE l.classoid = 'pg_class'::regclass AND l.objsubid = 0 AND l.provider = 'multimaster'
					 AND (l.objoid = relation OR l.objoid IN (SELECT pg_partition_ancestors(relation)))) THEN
			PERFORM mtm.set_column_merge(relation, false);
		END IF;
	ELSIF method IS NULL OR method NOT IN ('column_modify_timestamp', 'column_commit_timestamp') THEN
		PERFORM bdr.not_supported(format('conflict detection by "%s"', method),
			'The methods are "row_origin", "row_version", "column_modify_timestamp" and "column_commit_timestamp".');
	ELSIF relation IS NULL THEN
		RAISE null_value_not_allowed USING MESSAGE = 'relation must not be null';
	ELSIF to_regproc('mtm.set_column_merge') IS NULL THEN
		RAISE object_not_in_prerequisite_state USING
			MESSAGE = 'column-level merge requires version 1.6 of the extension "multimaster"',
			HINT = 'Upgrade all nodes, and run ALTER EXTENSION multimaster UPDATE.';
	ELSE
		PERFORM mtm.set_column_merge(relation);
	END IF;
	RETURN true;
END $$;
