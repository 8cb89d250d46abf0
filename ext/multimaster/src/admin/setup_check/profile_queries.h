/*-------------------------------------------------------------------------
 *
 * profile_queries.h
 *		The properties that all nodes must share, and their comparison, as SQL.
 *
 * These queries need neither the library nor the extension, so they also work on
 * older releases and on servers that "mtm cluster create" has yet to configure.
 * search_path must be pg_catalog.  No PostgreSQL header is needed.
 *
 * A profile is a JSON array of facts (class, object, property, value).  The fact
 * with an empty property says that the object exists.  Its value is a command
 * that creates the object, or null if a node may lack it.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_PROFILE_QUERIES_H
#define MTM_PROFILE_QUERIES_H

/*
 * Describes how a collation behaves, by applying it to a fixed set of strings.  No sample
 * is complete, so the library's version counts too.  The hash of a string is included because
 * a nondeterministic collation derives it from a sort key.
 *
 * This is a template for format(), with the collation's name and version as arguments.
 * The result is stored: if this query changes, all nodes rebuild their indexes.
 */
#define MTM_COLLATION_PROBE \
"(WITH charset (last) AS (SELECT CASE WHEN getdatabaseencoding() = 'UTF8' THEN 196607" \
"   WHEN pg_encoding_max_length(pg_char_to_encoding(getdatabaseencoding())) = 1 THEN 255 ELSE 127 END)," \
" parts (p) AS (SELECT string_to_table('|a|A|b|c|h|v|w|1|2|0| |-|_', '|'))," \
" words (w) AS (SELECT chr(i) FROM charset, generate_series(1, 1327) i WHERE i <= last" \
"   UNION ALL SELECT chr(i) FROM charset, generate_series(1328, 196607, 197) i" \
"    WHERE i <= last AND i NOT BETWEEN 55296 AND 57343" \
"   UNION ALL SELECT a.p || b.p || c FROM parts a, parts b, unnest(ARRAY['', 'a', 'B', '1', chr(least(228, (TABLE charset)))]) c)," \
" letters (s) AS (SELECT string_agg(chr(i), '' ORDER BY i) FROM charset," \
"   (VALUES (1, 1423), (4256, 5119), (7296, 9471), (11264, 11567), (42560, 43967), (65313, 65370)," \
"    (66560, 67007), (68736, 68999), (71840, 71903), (93760, 93919), (125184, 125259)) r (low, high)," \
"   generate_series(low, least(high, last)) i)" \
" SELECT concat_ws(', ', 'version ' || %2$L," \
"  (SELECT 'sort order ' || to_hex(bit_xor(hashtextextended(w COLLATE %1$s, n)))" \
"    FROM (SELECT w, row_number() OVER (ORDER BY w COLLATE %1$s, w COLLATE \"C\") FROM words) o (w, n))," \
"  (SELECT 'case mapping ' || to_hex(hashtextextended(" \
"    concat(lower(s COLLATE %1$s), upper(s COLLATE %1$s), initcap(s COLLATE %1$s)) COLLATE \"C\", 0)) FROM letters)))"

/* An expression that returns the probe's text for the row "c" of pg_collation */
#define MTM_COLLATION_PROBE_OF_C \
"format($probe$" MTM_COLLATION_PROBE "$probe$, c.oid::regcollation, CASE WHEN c.collprovider = 'd'" \
" THEN (SELECT pg_database_collation_actual_version(oid) FROM pg_database WHERE datname = current_database())" \
" ELSE pg_collation_actual_version(c.oid) END)"

/* The default collation, which has OID 100, and those that some object uses */
#define MTM_USED_COLLATIONS \
"(SELECT * FROM pg_collation WHERE NOT starts_with(collnamespace::regnamespace::text, 'pg_temp_') AND oid = ANY" \
" (ARRAY(SELECT DISTINCT refobjid FROM pg_depend WHERE refclassid = 'pg_collation'::regclass) || 100::oid))"

/* Columns that only some versions of PostgreSQL have are read with to_jsonb() */
#define MTM_PLATFORM_FACTS \
"SELECT 'platform', 'the server', p, v FROM pg_control_init() i, LATERAL (VALUES ('', NULL)," \
"  ('major version of PostgreSQL', (current_setting('server_version_num')::int / 10000)::text)," \
"  ('architecture', concat_ws(', ', CASE WHEN float8_pass_by_value THEN '64-bit' ELSE '32-bit' END," \
"    CASE WHEN hashmacaddr8('01:02:03:04:05:06:07:08') = 1294920058 THEN 'little-endian' ELSE 'big-endian' END," \
"    'alignment ' || max_data_alignment," \
"    CASE WHEN hashchar((-1)::\"char\") = hashint4(-1) THEN 'signed char' ELSE 'unsigned char' END))," \
"  ('block size', database_block_size::text), ('NAMEDATALEN', max_identifier_length::text)," \
"  ('INDEX_MAX_KEYS', max_index_columns::text)) f (p, v)" \
" UNION ALL SELECT 'locale', 'the database', p, v FROM db, to_jsonb(db) j, LATERAL (VALUES ('', NULL)," \
"  ('encoding', getdatabaseencoding()::text), ('LC_COLLATE', datcollate), ('LC_CTYPE', datctype)," \
"  ('locale provider', CASE j ->> 'datlocprovider' WHEN 'i' THEN 'icu' WHEN 'b' THEN 'builtin' ELSE 'libc' END)," \
"  ('locale', coalesce(j ->> 'datlocale', j ->> 'daticulocale')), ('ICU rules', j ->> 'daticurules')) f (p, v)"

#define MTM_GRANTEE		"coalesce(nullif(grantee, 0)::regrole::text, 'PUBLIC')"
#define MTM_PRIVILEGES	"string_agg(DISTINCT concat(privilege_type, CASE WHEN is_grantable THEN '*' END) COLLATE \"C\", '+')"

#define MTM_DATABASE_FACTS \
"SELECT 'database', 'the database', 'connection limit', datconnlimit::text FROM db" \
" UNION ALL SELECT 'database', 'schema public', '', 'CREATE SCHEMA public' FROM pg_namespace WHERE nspname = 'public'" \
" UNION ALL SELECT 'database', object, 'owner', owner::regrole::text FROM owned" \
" UNION ALL SELECT 'database', object," \
"   'privilege of ' || CASE WHEN grantee = owner THEN 'its owner' ELSE " MTM_GRANTEE " END, " MTM_PRIVILEGES \
"  FROM owned, aclexplode(nullif(acl, '{}')) GROUP BY 2, 3" \
" UNION ALL SELECT 'database', 'the database', concat('default privilege of ', " MTM_GRANTEE ", ' ', i.identity), " MTM_PRIVILEGES \
"  FROM pg_default_acl a, pg_identify_object(a.tableoid, a.oid, 0) i, aclexplode(nullif(defaclacl, '{}')) GROUP BY 3" \
" UNION ALL SELECT 'extension', format('extension %I', extname), p, v FROM pg_extension, LATERAL (VALUES" \
"   ('', format('CREATE EXTENSION %I VERSION %L', extname, extversion)), ('version', extversion)," \
"   ('schema', extnamespace::regnamespace::text)) f (p, v)" \
"  WHERE extname NOT IN ('plpgsql', 'multimaster', 'bdr') AND NOT starts_with(extnamespace::regnamespace::text, 'pg_temp_')"

/* Applications keep secrets in custom settings, so only a hash of those is shown */
#define MTM_SETTING_FACTS \
"SELECT CASE WHEN setdatabase = 0 THEN 'role' ELSE 'database' END," \
"  CASE WHEN setrole <> 0 THEN 'role ' || setrole::regrole WHEN setdatabase = 0 THEN 'the server' ELSE 'the database' END," \
"  concat('setting ', lower(name), CASE WHEN setrole <> 0 AND setdatabase <> 0 THEN ' in this database'" \
"   WHEN setrole = 0 AND setdatabase = 0 THEN ' of all roles' END)," \
"  CASE WHEN name LIKE '%.%' THEN 'a value with hash ' || to_hex(hashtext(value)) ELSE quote_literal(value) END" \
" FROM pg_db_role_setting, unnest(setconfig) s, split_part(s, '=', 1) name, substr(s, length(name) + 2) value" \
" WHERE setdatabase IN (0, (SELECT oid FROM db))"

/* Passwords are left out, because the same one is stored with a different salt each time */
#define MTM_ROLE_FACTS \
"SELECT 'role', 'role ' || oid::regrole, p, v FROM pg_roles," \
"  concat_ws(' ', CASE WHEN rolsuper THEN 'SUPERUSER' END, CASE WHEN rolcreaterole > rolsuper THEN 'CREATEROLE' END," \
"   CASE WHEN rolcreatedb > rolsuper THEN 'CREATEDB' END, CASE WHEN rolbypassrls > rolsuper THEN 'BYPASSRLS' END," \
"   CASE WHEN rolreplication > rolsuper THEN 'REPLICATION' END, CASE WHEN NOT rolinherit THEN 'NOINHERIT' END," \
"   CASE WHEN rolcanlogin THEN 'LOGIN' ELSE 'NOLOGIN' END, 'CONNECTION LIMIT ' || nullif(rolconnlimit, -1)," \
"   'VALID UNTIL ' || quote_literal((to_jsonb(nullif(rolvaliduntil, 'infinity') AT TIME ZONE 'UTC') #>> '{}') || 'Z')) options," \
"  LATERAL (VALUES ('', format('CREATE ROLE %I %s', rolname, options)), ('definition', options)) f (p, v)" \
" UNION ALL SELECT 'membership', 'role ' || member::regrole, 'membership in ' || roleid::regrole," \
"   concat('granted', CASE WHEN bool_or(admin_option) THEN ' WITH ADMIN OPTION' END," \
"    CASE WHEN NOT bool_or((j ->> 'inherit_option')::bool) THEN ' without INHERIT' END," \
"    CASE WHEN NOT bool_or((j ->> 'set_option')::bool) THEN ' without SET' END)" \
"  FROM pg_auth_members m, to_jsonb(m) j GROUP BY 2, 3" \
" UNION ALL SELECT 'role', coalesce('role ' || nullif(grantee, 0)::regrole, 'the server')," \
"   'privilege on parameter ' || parname, " MTM_PRIVILEGES \
"  FROM pg_parameter_acl, aclexplode(nullif(paracl, '{}')) WHERE grantee <> 10 GROUP BY 2, 3"

/* Returns the text of a query that returns the profile.  It takes two steps, since COLLATE accepts no expression. */
#define MTM_PROFILE_GENERATOR \
"SELECT concat($facts$WITH db AS (SELECT * FROM pg_database WHERE datname = current_database())," \
" owned (object, owner, acl) AS (SELECT 'the database', datdba, coalesce(datacl, acldefault('d', datdba)) FROM db" \
"  UNION ALL SELECT 'schema public', nspowner, coalesce(nspacl, acldefault('n', nspowner))" \
"   FROM pg_namespace WHERE nspname = 'public')" \
" SELECT json_agg(facts) FROM (" MTM_PLATFORM_FACTS " UNION ALL " MTM_DATABASE_FACTS \
" UNION ALL " MTM_SETTING_FACTS " UNION ALL " MTM_ROLE_FACTS "$facts$," \
" string_agg(format($$ UNION ALL VALUES ('collation', %L, '', NULL), ('collation', %1$L, 'behavior', %s)$$," \
"  'collation ' || c.oid::regcollation, " MTM_COLLATION_PROBE_OF_C "), '')," \
" ') facts (class, object, property, value)') FROM " MTM_USED_COLLATIONS " c"

/*
 * Describes the first differences between the profiles $1 and $2, whose servers are called $3
 * and $4, or returns null.  The argument is an SQL condition that selects among the differences.
 */
#define MTM_PROFILE_DIFFERENCES(condition) \
"WITH pairs AS (SELECT class, object, property, a.value AS a, b.value AS b," \
"   count(a.object) OVER w > 0 AND count(b.object) OVER w > 0 AS on_both" \
"  FROM json_to_recordset($1::json) a (class text, object text, property text, value text)" \
"  FULL JOIN json_to_recordset($2::json) b (class text, object text, property text, value text)" \
"  USING (class, object, property) WINDOW w AS (PARTITION BY object))" \
" SELECT string_agg(CASE WHEN on_both" \
"   THEN format('%s: %s is %s on %s, %s on %s', object, property, coalesce(a, 'not set'), $3::text, coalesce(b, 'not set'), $4::text)" \
"   ELSE format('%s is missing on %s (%s)', object, CASE WHEN a IS NULL THEN $3 ELSE $4 END, coalesce(a, b)) END," \
"  '; ' ORDER BY n) FILTER (WHERE n <= 20) || CASE WHEN count(*) > 20 THEN format('; and %s more', count(*) - 20) ELSE '' END" \
" FROM (SELECT *, row_number() OVER (ORDER BY object COLLATE \"C\", property COLLATE \"C\") AS n FROM pairs" \
"  WHERE a IS DISTINCT FROM b AND on_both = (property <> '') AND (" condition ")) d"

#endif							/* MTM_PROFILE_QUERIES_H */
