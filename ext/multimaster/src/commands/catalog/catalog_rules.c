/*-------------------------------------------------------------------------
 *
 * catalog_rules.c
 *		Which system catalogs and columns are compared, and why the others are not.
 *
 * Every catalog must be listed; tests/t/verify/objects.t checks that.  A column
 * is compared unless it is listed as omitted, so new columns of a PostgreSQL
 * release are covered.  If their type needs a rule, the comparison fails.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/system_fk_info.h"

#include "base/util/util.h"
#include "facts.h"

const MtmCatalogRule mtm_catalog_rules[] = {
	{"pg_aggregate",.id = "aggfnoid"},
	{"pg_am"},
	{"pg_amop"},
	{"pg_amproc"},
	{"pg_attrdef",.id = "adrelid",.attnum = "adnum"},
	{"pg_attribute",.id = "attrelid",.attnum = "attnum",.acl_type = OBJECT_COLUMN},
	{"pg_auth_members",.id = "member"},
	{"pg_authid"},
	{"pg_cast"},
	{"pg_class",.owner = "relowner",.acl_type = OBJECT_TABLE},
	{"pg_collation",.owner = "collowner"},
	{"pg_constraint"},
	{"pg_conversion",.owner = "conowner"},
	{"pg_database",.owner = "datdba",.acl_type = OBJECT_DATABASE},
	{"pg_db_role_setting",.id = "setrole"},
	{"pg_default_acl"},
	{"pg_depend",.id = "objid",.class_id = "classid",.attnum = "objsubid"},
	{"pg_description",.id = "objoid",.class_id = "classoid",.attnum = "objsubid"},
	{"pg_enum",.indirect = "as the list of labels of each type"},
	{"pg_event_trigger",.owner = "evtowner"},
	{"pg_extension",.owner = "extowner"},
	{"pg_foreign_data_wrapper",.owner = "fdwowner",.acl_type = OBJECT_FDW},
	{"pg_foreign_server",.owner = "srvowner",.acl_type = OBJECT_FOREIGN_SERVER},
	{"pg_foreign_table",.id = "ftrelid"},
	{"pg_index",.id = "indexrelid"},
	{"pg_inherits",.id = "inhrelid"},
	{"pg_init_privs",.omitted = "records how objects were installed on the node; current privileges are compared"},
	{"pg_language",.owner = "lanowner",.acl_type = OBJECT_LANGUAGE},
	{"pg_largeobject",.indirect = "as a table, by mtm.verify_tables()"},
	{"pg_largeobject_metadata",.owner = "lomowner",.acl_type = OBJECT_LARGEOBJECT},
	{"pg_namespace",.owner = "nspowner",.acl_type = OBJECT_SCHEMA},
	{"pg_opclass",.owner = "opcowner"},
	{"pg_operator",.owner = "oprowner"},
	{"pg_opfamily",.owner = "opfowner"},
	{"pg_parameter_acl"},
	{"pg_partitioned_table",.id = "partrelid"},
	{"pg_policy"},
	{"pg_proc",.owner = "proowner",.acl_type = OBJECT_FUNCTION},
	{"pg_publication",.owner = "pubowner"},
	{"pg_publication_namespace"},
	{"pg_publication_rel"},
	{"pg_range",.id = "rngtypid"},
	{"pg_replication_origin",.omitted = "each node tracks its own replication progress"},
	{"pg_rewrite"},
	{"pg_seclabel",.id = "objoid",.class_id = "classoid",.attnum = "objsubid"},
	{"pg_sequence",.id = "seqrelid"},
	{"pg_shdepend",.omitted = "follows from owners, privileges and policies, which are compared"},
	{"pg_shdescription",.id = "objoid",.class_id = "classoid"},
	{"pg_shseclabel",.id = "objoid",.class_id = "classoid"},
	{"pg_statistic",.omitted = "each node runs ANALYZE for itself"},
	{"pg_statistic_ext",.owner = "stxowner"},
	{"pg_statistic_ext_data",.omitted = "each node runs ANALYZE for itself"},
	{"pg_subscription",.omitted = "replicated as rows, which contain passwords"},
	{"pg_subscription_rel",.omitted = "replicated as rows"},
	{"pg_tablespace",.omitted = "tablespaces are not replicated"},
	{"pg_transform"},
	{"pg_trigger"},
	{"pg_ts_config",.owner = "cfgowner"},
	{"pg_ts_config_map",.id = "mapcfg"},
	{"pg_ts_dict",.owner = "dictowner"},
	{"pg_ts_parser"},
	{"pg_ts_template"},
	{"pg_type",.owner = "typowner",.acl_type = OBJECT_TYPE},
	{"pg_user_mapping"},
	{NULL}
};

static const char *const omitted_columns[] = {
	/* numbers and names that each node chooses */
	"oid", "datname", "conindid",
	/* storage, and what VACUUM or a rewrite changes */
	"relfilenode", "reltablespace", "reltoastrelid", "relrewrite", "relpages", "reltuples", "relallvisible",
	"relallfrozen", "relfrozenxid", "relminmxid", "dattablespace", "datfrozenxid", "datminmxid", "atthasmissing",
	"attmissingval", "attcacheoff",
	/* hints that are cleared lazily */
	"relhasindex", "relhasrules", "relhastriggers", "relhassubclass", "dathasloginevt",
	/* how far this node has come in building or dropping an index */
	"indcheckxmin", "indisready", "indislive",
	/* without effect, and not preserved by pg_dump */
	"attndims", "typndims",
#if PG_VERSION_NUM < 160000
	"grantor",
#endif
	/* consequences of other things that are compared */
	"relnatts", "relchecks", "attlen", "attbyval", "attalign", "atthasdef", "attinhcount", "coninhcount",
	/* described by special cases in catalog_facts.c */
	"atttypid", "atttypmod", "setdatabase", "refclassid", "refobjid", "refobjsubid", "deptype",
};

/* Compared between whole nodes, but not as the result of a statement */
static const char *const per_node_columns[] = {
	/* these differ while the operating system is upgraded node by node */
	"collversion", "datcollversion",
	/* each node completes a concurrent build at its own time */
	"indisvalid",
	/* depends on the owner of the database; see ddl/adapt.c */
	"datacl",
};

static const MtmColumnRule column_rules[] = {
	/* in an asynchronous cluster, REFRESH and CLUSTER are local ... */
	{"relispopulated", MTM_COLUMN_SYNCHRONOUS},
	{"indisclustered", MTM_COLUMN_SYNCHRONOUS},
	/* ... and nodes join through pg_dump, which does not always preserve these */
	{"conislocal", MTM_COLUMN_SYNCHRONOUS},
	{"inhseqno", MTM_COLUMN_SYNCHRONOUS},

	{"indoption", MTM_COLUMN_PLAIN},
	{"evttags", MTM_COLUMN_SET, "list of tags"},
	{"polroles", MTM_COLUMN_SET, "list of roles"},
	{"extconfig", MTM_COLUMN_SET},
	{"extcondition", MTM_COLUMN_SET},

	{"conkey", MTM_COLUMN_ATTNUMS, "column list", "conrelid"},
	{"confkey", MTM_COLUMN_ATTNUMS, "referenced key", "confrelid"},
	{"confdelsetcols", MTM_COLUMN_ATTNUMS, NULL, "conrelid"},
	{"indkey", MTM_COLUMN_ATTNUMS, "column list", "indrelid"},
	{"partattrs", MTM_COLUMN_ATTNUMS, "partition key", "partrelid"},
	{"prattrs", MTM_COLUMN_SET, "column list", "prrelid"},
	{"stxkeys", MTM_COLUMN_SET, "column list", "stxrelid"},
	{"tgattr", MTM_COLUMN_SET, "column list", "tgrelid"},

	{"adbin", MTM_COLUMN_EXPRESSION, "default", "adrelid"},
	{"conbin", MTM_COLUMN_EXPRESSION, "condition", "conrelid"},
	{"indexprs", MTM_COLUMN_EXPRESSION, "expression", "indrelid"},
	{"indpred", MTM_COLUMN_EXPRESSION, "predicate", "indrelid"},
	{"partexprs", MTM_COLUMN_EXPRESSION, "partition expression", "partrelid"},
	{"polqual", MTM_COLUMN_EXPRESSION, "USING", "polrelid"},
	{"polwithcheck", MTM_COLUMN_EXPRESSION, "WITH CHECK", "polrelid"},
	{"proargdefaults", MTM_COLUMN_EXPRESSION, "list of defaults"},
	{"prqual", MTM_COLUMN_EXPRESSION, "row filter", "prrelid"},
	{"relpartbound", MTM_COLUMN_EXPRESSION, "partition bound"},
	{"stxexprs", MTM_COLUMN_EXPRESSION, "expression", "stxrelid"},
	{"typdefaultbin", MTM_COLUMN_EXPRESSION, "default"},
	{"ev_qual", MTM_COLUMN_CONDITION, "condition", "ev_class"},
	{"tgqual", MTM_COLUMN_CONDITION, "condition", "tgrelid"},
	{"ev_action", MTM_COLUMN_QUERIES, "query"},
	{"prosqlbody", MTM_COLUMN_QUERIES, "SQL body"},

	{"attoptions", MTM_COLUMN_OPTIONS, "option"},
	{"reloptions", MTM_COLUMN_OPTIONS, "option"},
	{"proconfig", MTM_COLUMN_OPTIONS, "setting"},
	{"setconfig", MTM_COLUMN_OPTIONS, "setting"},

	/* only a foreign-data wrapper knows which of its options are credentials */
	{"attfdwoptions", MTM_COLUMN_SECRET, "option"},
	{"fdwoptions", MTM_COLUMN_SECRET, "option"},
	{"ftoptions", MTM_COLUMN_SECRET, "option"},
	{"srvoptions", MTM_COLUMN_SECRET, "option"},
	{"umoptions", MTM_COLUMN_SECRET, "option"},
	{"rolpassword", MTM_COLUMN_SECRET, "password verifier"},

	{"attnotnull",.label = "NOT NULL"},
	{"collversion",.label = "version"},
	{"datcollversion",.label = "collation version"},
	{"description",.label = "comment"},
	{"extversion",.label = "version"},
	{"inhparent",.label = "parent"},
	{"prosrc",.label = "body"},
};

PG_FUNCTION_INFO_V1(mtm_verify_catalogs);

MtmColumnRule
mtm_column_rule(const char *name)
{
	MtmColumnRule rule = {name, MTM_COLUMN_BY_TYPE};

	for (int i = 0; i < lengthof(omitted_columns); i++)
	{
		if (strcmp(name, omitted_columns[i]) == 0)
			rule.kind = MTM_COLUMN_OMITTED;
	}
	for (int i = 0; i < lengthof(column_rules); i++)
	{
		if (strcmp(name, column_rules[i].name) == 0)
			rule = column_rules[i];
	}
	if (rule.label == NULL)
		rule.label = name;
	return rule;
}

bool
mtm_column_is_per_node(const char *name)
{
	for (int i = 0; i < lengthof(per_node_columns); i++)
	{
		if (strcmp(name, per_node_columns[i]) == 0)
			return true;
	}
	return false;
}

Oid
mtm_referenced_catalog(Oid catalog, const char *column)
{
	char		columns[NAMEDATALEN + 2];

	snprintf(columns, sizeof(columns), "{%s}", column);
	for (int i = 0; i < lengthof(sys_fk_relationships); i++)
	{
		if (sys_fk_relationships[i].fk_table == catalog && strcmp(sys_fk_relationships[i].fk_columns, columns) == 0)
			return sys_fk_relationships[i].pk_table;
	}
	return InvalidOid;
}

/* verify_catalogs() */
Datum
mtm_verify_catalogs(PG_FUNCTION_ARGS)
{
	MtmRow		row;

	mtm_rows_begin(&row, fcinfo);
	for (const MtmCatalogRule *rule = mtm_catalog_rules; rule->name != NULL; rule++)
	{
		mtm_row_text(&row, "catalog", rule->name);
		mtm_row_bool(&row, "compared", rule->omitted == NULL);
		if (rule->omitted != NULL || rule->indirect != NULL)
			mtm_row_text(&row, "note", rule->omitted != NULL ? rule->omitted : rule->indirect);
		mtm_rows_add(&row);
	}
	return (Datum) 0;
}
