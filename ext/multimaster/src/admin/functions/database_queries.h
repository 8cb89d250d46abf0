/*-------------------------------------------------------------------------
 *
 * database_queries.h
 *		SQL queries that check whether servers can form a cluster.
 *
 * mtm.init_cluster() runs them before it changes anything.  "mtm cluster create" needs them too, before
 * the extension is installed, so this file must not depend on PostgreSQL's headers.
 *
 */
#ifndef MTM_DATABASE_QUERIES_H
#define MTM_DATABASE_QUERIES_H

/* SQL expression that counts the user's objects in the database, not including those of extensions */
#define MTM_OBJECTS \
"(SELECT pg_catalog.count(*) FROM" \
"    (SELECT tableoid, oid, relnamespace AS namespace FROM pg_catalog.pg_class" \
"      WHERE relkind IN ('r', 'p', 'S', 'v', 'm', 'f')" \
"     UNION ALL SELECT tableoid, oid, pronamespace FROM pg_catalog.pg_proc" \
"     UNION ALL SELECT tableoid, oid, typnamespace FROM pg_catalog.pg_type" \
"      WHERE typrelid = 0 AND typelem = 0" \
"     UNION ALL SELECT tableoid, oid, collnamespace FROM pg_catalog.pg_collation" \
"     UNION ALL SELECT tableoid, oid, oid FROM pg_catalog.pg_namespace" \
"     UNION ALL SELECT tableoid, oid, 0 FROM pg_catalog.pg_foreign_data_wrapper" \
"     UNION ALL SELECT tableoid, oid, 0 FROM pg_catalog.pg_event_trigger" \
"     UNION ALL SELECT tableoid, oid, 0 FROM pg_catalog.pg_publication) c" \
"     LEFT JOIN pg_catalog.pg_namespace n ON n.oid = c.namespace" \
"    WHERE c.oid >= 16384" \
"      AND (n.nspname IS NULL OR n.nspname NOT IN ('mtm', 'pg_catalog', 'information_schema')" \
"        AND n.nspname NOT LIKE 'pg\\_toast%' AND n.nspname NOT LIKE 'pg\\_temp%')" \
"      AND NOT EXISTS (SELECT FROM pg_catalog.pg_depend x WHERE x.classid = c.tableoid" \
"                        AND x.objid = c.oid AND x.deptype = 'e'))" \
"   + (SELECT pg_catalog.count(*) FROM pg_catalog.pg_largeobject_metadata)"

/*
 * Query that lists the objects that prevent a database from becoming a node's, each as a sentence with
 * its remedy.  "adopts" is an SQL condition that says whether subscriptions are allowed, as they are on
 * the only node of a synchronous cluster.
 */
#define MTM_MISFITS_QUERY(adopts) \
"SELECT pg_catalog.string_agg(s, '  ') FROM" \
" (SELECT pg_catalog.format('Subscription \"%s\": %s.', subname, remedy) AS s" \
"   FROM pg_catalog.pg_subscription s JOIN pg_catalog.pg_database d ON d.oid = s.subdbid, LATERAL (SELECT CASE" \
"    WHEN NOT " adopts " THEN 'DROP SUBSCRIPTION; only a synchronous cluster of one node can adopt it'" \
"    WHEN subtwophasestate <> 'd' THEN 'DROP SUBSCRIPTION; the option two_phase is not supported'" \
"    WHEN EXISTS (SELECT FROM pg_catalog.pg_subscription_rel WHERE srsubid = s.oid AND srsubstate <> 'r')" \
"     THEN 'wait until its tables are synchronized' END) r (remedy)" \
"  WHERE d.datname = pg_catalog.current_database() AND remedy IS NOT NULL" \
"  UNION ALL SELECT pg_catalog.format('Table %s of access method \"%s\": ALTER TABLE %1$s SET ACCESS METHOD heap.'," \
"    c.oid::pg_catalog.regclass, a.amname)" \
"   FROM pg_catalog.pg_class c JOIN pg_catalog.pg_am a ON a.oid = c.relam" \
"  WHERE c.relkind = 'r' AND c.relpersistence = 'p' AND c.oid >= 16384" \
"   AND a.amhandler <> 'pg_catalog.heap_tableam_handler'::pg_catalog.regproc) q"

/* ---- parts of the queries that copy roles and the properties of a database ---- */

/*
 * Subquery that returns an ALTER ROLE ... SET statement for each setting in pg_db_role_setting.
 * List-valued settings such as search_path are split into their elements, because a single literal would
 * be taken as one element.  The argument is an SQL expression for the database name to use in the
 * statements.
 */
#define MTM_SETTINGS(database) \
	"(SELECT setrole, datname, n, format('ALTER ROLE %s%s SET %I = %s'," \
	"  coalesce(nullif(setrole, 0)::regrole::text, 'ALL'), ' IN DATABASE ' || quote_ident(" database "), name," \
	"  coalesce((SELECT string_agg(quote_literal(coalesce(replace(e[1], '\"\"', '\"'), e[2])), ', ' ORDER BY i)" \
	"    FROM regexp_matches(value, '\"((?:[^\"]|\"\")*)\"|([^\", ]+)', 'g') WITH ORDINALITY m (e, i)" \
	"    WHERE name IN ('search_path', 'temp_tablespaces', 'local_preload_libraries', 'session_preload_libraries'))," \
	"   quote_literal(value))) AS statement" \
	" FROM pg_db_role_setting LEFT JOIN pg_database d ON d.oid = setdatabase," \
	"  unnest(setconfig) WITH ORDINALITY u (setting, n), split_part(setting, '=', 1) name," \
	"  substr(setting, length(name) + 2) value) settings"

/* The GRANT statement for a row of aclexplode() */
#define MTM_GRANT_ON(object) \
	"format('GRANT %s ON %s TO %s%s', privilege_type, " object "," \
	" coalesce(nullif(grantee, 0)::regrole::text, 'PUBLIC'), CASE WHEN is_grantable THEN ' WITH GRANT OPTION' END)"

/* Wraps a statement so that it runs as the given role, or as the session user if the role is null */
#define MTM_AS_ROLE(role, statement) \
	"concat('SET LOCAL ROLE ' || (" role ")::regrole || '; ', " statement ", '; SET LOCAL ROLE NONE')"

#endif							/* MTM_DATABASE_QUERIES_H */
