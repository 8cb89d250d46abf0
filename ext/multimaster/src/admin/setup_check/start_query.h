/*-------------------------------------------------------------------------
 *
 * start_query.h
 *		The SQL that finds mistakes in a server's configuration files.
 *
 * The mtm command also runs it.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_START_QUERY_H
#define MTM_START_QUERY_H

/* An expression that completes "this node would", or is NULL */
#define MTM_FILES_OBSTACLE \
	"coalesce((SELECT format('not start: %s, line %s: %s', sourcefile, sourceline, error)" \
	"  FROM pg_file_settings WHERE sourcefile IS NOT NULL AND (name IS NULL OR name !~ '[.]' AND error IS NOT NULL AND" \
	"   NOT EXISTS (SELECT FROM current_setting(name, true) s WHERE s IS NOT NULL)) LIMIT 1)," \
	" (SELECT 'not start: pg_hba.conf has no rules' FROM pg_hba_file_rules HAVING count(*) = 0)," \
	" (SELECT format('not start: pg_hba.conf, line %s: %s', line_number, error) FROM pg_hba_file_rules WHERE type IS NULL LIMIT 1)," \
	" (SELECT 'listen on another port than the other nodes expect' FROM pg_settings s WHERE name = 'port' AND source <> 'command line'" \
	"  AND (EXISTS (SELECT FROM pg_file_settings f WHERE f.name = 'port' AND error IS NOT NULL)" \
	"   OR source = 'configuration file' AND setting <> boot_val AND NOT EXISTS (SELECT FROM pg_file_settings f WHERE lower(f.name) = 'port'))))"

#endif							/* MTM_START_QUERY_H */
