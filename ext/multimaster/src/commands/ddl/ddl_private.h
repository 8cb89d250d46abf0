/*-------------------------------------------------------------------------
 *
 * ddl_private.h
 *		What the files of ddl/ share.
 *
 *	 utility.c		the ProcessUtility hook: what happens when
 *	 classify.c		what is to be done with a statement
 *	 elsewhere.c	roles, given in another database of the server
 *	 names.c		the objects that a statement names: temporary? ours?
 *	 touched.c		the relations that a statement touched, and their keys
 *	 temporary.c	what depends on temporary objects
 *	 orphans.c		those that a crash has left behind
 *	 create_as.c	CREATE TABLE AS: definition first, then the rows
 *	 truncate.c		TRUNCATE
 *	 own_extension.c	ALTER EXTENSION multimaster UPDATE; its objects are kept
 *	 peers_have.c	are an extension's files on the other nodes?
 *	 roles.c		roles with a password
 *	 role_login.c	... and their login attributes in an asynchronous cluster
 *	 nodes_role.c	the role by which the nodes connect is kept
 *	 row_source.c	statements that would make other rows elsewhere
 *	 row_check.c	... and the check that they spread no difference
 *	 materialized.c	materialized views: their rows
 *	 lock_tables.c	LOCK TABLE; renamings that no table lock protects; owners
 *	 waits.c		what DDL waits for before it runs, and before it commits
 *	 fence.c		keeping other nodes' writers of its tables out, without a lock
 *	 confine.c		the tables that a statement closes in an asynchronous cluster
 *	 overlap.c		transactions with DDL of one node, at the same time
 *	 local_table.c	mtm.make_table_local(), mtm.make_table_replicated()
 *	 adapt.c		a statement of another node, where this node differs
 *	 concurrent.c	DETACH PARTITION CONCURRENTLY, as two transactions
 *	 detach_wait.c	... and the wait between them
 *	 detach_marks.c	other DDL on a table with a pending detach
 *	 unlogged.c		logged tables instead of unlogged ones
 *	 guards.c		what cannot be replicated: access methods; the first superuser
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_DDL_PRIVATE_H
#define MTM_DDL_PRIVATE_H

#include "nodes/parsenodes.h"
#include "nodes/pg_list.h"
#include "nodes/plannodes.h"
#include "utils/rel.h"
#include "utils/snapshot.h"

#include "base/compat/noreturn.h"
#include "commands/ddl_conflicts/overlap.h"
#include "locks/tables/table_lock.h"
#include "ddl.h"

typedef enum MtmDdlClass
{
	MTM_DDL_PASS,				/* nothing to replicate, or its rows are captured */
	MTM_DDL_KEEP,				/* DROP EXTENSION IF EXISTS in a dump: not run */
	MTM_DDL_LOCAL,				/* changes this node only */
	MTM_DDL_LOCAL_NOTICE,		/* and the user should know */
	MTM_DDL_REPLICATE,			/* by its text */
	MTM_DDL_INDEX,				/* commits in the middle: commands/maintenance/ */
	MTM_DDL_CREATE_AS,
	MTM_DDL_CREATE_LIKE,		/* LIKE a temporary table: by what it makes */
	MTM_DDL_DROP_MIXED,			/* temporary and other objects */
	MTM_DDL_MAINTENANCE,		/* VACUUM FULL and the like: on all nodes, commands/maintenance/ */
	MTM_DDL_CLUSTER,			/* in a transaction block: only the mark, by which index */
	MTM_DDL_TRUNCATE,
	MTM_DDL_LOCK,
	MTM_DDL_ROLE,				/* names a password */
	MTM_DDL_ROLE_LOGIN,			/* asynchronous cluster: needs no other node */
	MTM_DDL_IMPORT				/* IMPORT FOREIGN SCHEMA: by what it makes */
} MtmDdlClass;

/* The statement that runs.  Nested ones (functions, event triggers) have a
 * scope of their own. */
typedef struct MtmDdlScope
{
	struct MtmDdlScope *outer;
	MemoryContext context;
	MtmDdlClass class;
	uint64		seen;			/* applied index before it began */
	bool		spares_code;	/* see spares_code.c */
	List	   *keys;			/* MtmTouchedKey: by names before the statement */
	List	   *created;		/* OIDs of relations */
	List	   *unequal;		/* ... into which a script may write other rows elsewhere */
	List	   *altered;
	Oid			function;		/* created or replaced */
	List	   *truncated;
	List	   *drop_owned;		/* DROP OWNED: roles */
	MtmOverlap	overlap;
	const char *import_schema;	/* IMPORT FOREIGN SCHEMA: into this one */

	bool		fills_view;		/* with rows; PostgreSQL changes the statement when it runs */
	CreateTableAsStmt *create_as;	/* its table is not in the write set yet */
	CreateStmt *create_like;
	TruncateStmt *truncate;		/* not in the write set yet */
} MtmDdlScope;

typedef struct MtmTouchedKey
{
	uint64		key;
	Oid			relid;
} MtmTouchedKey;

extern MtmDdlScope *mtm_ddl_scope;

/* classify.c.  Errors out for what is refused. */
extern MtmDdlClass mtm_ddl_classify(Node *stmt, bool top_level);
/* ... as far as it concerns the server, not the database's objects */
extern MtmDdlClass mtm_ddl_classify_node(Node *stmt);

/* multimaster, referee: every node has its own */
extern bool mtm_ddl_is_our_extension(const char *name);

/* elsewhere.c.  Is this a session of a local database, and the statement one that
 * every node needs? */
extern bool mtm_ddl_concerns_cluster(Node *stmt);
extern void mtm_ddl_run_elsewhere(MtmUtility *call);
extern void mtm_ddl_guard_template0(Node *stmt);
/* If the statement is about a local database, says so and returns true */
extern bool mtm_ddl_notice_local_database(Node *stmt);

/* names.c */
typedef enum MtmTarget
{
	MTM_TARGET_SHARED,			/* of the database */
	MTM_TARGET_TEMPORARY,
	MTM_TARGET_OURS				/* in the extension's schema */
} MtmTarget;

extern MtmTarget mtm_ddl_target(Node *stmt);
/* DROP of relations, some of which are temporary: text of the others' part */
extern bool mtm_ddl_drops_mixed(const DropStmt *stmt);
extern char *mtm_ddl_drop_shared(const DropStmt *stmt);
/* Is the table defined LIKE a temporary one?  Errors out if there is more to it
 * than the columns. */
extern bool mtm_ddl_is_like_temporary(const CreateStmt *stmt);

/* With values for the functions in a partition's bounds; NULL: there are none */
extern char *mtm_bounds_evaluated(const PlannedStmt *pstmt, const char *query_string);
/* extension.c: after a utility statement that may be part of a script */
extern void mtm_extension_utility_done(const Node *stmt);
/* In an event trigger that a script has fired, returns true and has the rows sent after the script */
extern bool mtm_extension_resend_rows(Oid relid);
/* extension_version.c: what other nodes run for CREATE EXTENSION; NULL: the statement as it is */
extern char *mtm_extension_creation_text(const Node *stmt);
/* ALTER EXTENSION ... UPDATE with the version that is meant; NULL: it is as it should be */
extern char *mtm_extension_with_version(const Node *stmt);
/* After it, or CREATE EXTENSION: the rows of the tables that its script has written */
extern void mtm_extension_rows(const Node *stmt, const MtmDdlScope *scope);

/* touched.c */
/* Key of a replicated relation; false if it is none (any more) */
extern bool mtm_touched_relation_key(Oid relid, uint64 *key);
extern void mtm_touched_note(Oid relid);
/* The permanent tables that this transaction has locked against writers */
extern List *mtm_touched_locked_tables(void);
/* Relation keys of all that this transaction keeps writers out of */
extern void mtm_touched_add_locked(uint64 seen);
/* At the end of a statement that was replicated: its keys, but those of locks that stay */
extern void mtm_touched_add_keys(const MtmDdlScope *scope);

/* spares_code.c */
extern bool mtm_statement_spares_code(Node *stmt);

/* temporary.c: errors out if something permanent uses something temporary */
extern void mtm_temporary_refuse_use(void);
/* A function that uses something temporary is of this node only */
extern bool mtm_temporary_is_function(Oid function);
/* Around CREATE FUNCTION: was it such a one that it made?  Errors out if the
 * other nodes have a function that must not become one. */
extern Snapshot mtm_temporary_before(Node *stmt);
extern bool mtm_temporary_made_function(const MtmDdlScope *scope, Snapshot before);

/* create_as.c, truncate.c */
extern void mtm_create_as_finish(MtmDdlScope *scope);
extern void mtm_create_like_finish(MtmDdlScope *scope);
/* Asynchronous cluster: must all nodes agree on it? */
extern bool mtm_truncate_needs_all(const TruncateStmt *stmt);
extern void mtm_truncate_finish(MtmDdlScope *scope);

/* concurrent.c */
extern bool mtm_is_concurrent(Node *stmt);
extern void mtm_make_not_concurrent(Node *stmt);
/* Around every statement, which "run" carries out within its transaction */
extern void mtm_detach_utility(MtmUtility *call, MtmUtilityStep run);
/* Marks the partition as pending.  False: run the statement as a plain DETACH. */
extern bool mtm_detach_begin(const MtmUtility *call);
/* Makes it that.  Returns a statement to run afterwards, or NULL. */
extern char *mtm_concurrent_prepare(Node *stmt);
extern void mtm_run_also(const char *text);

/* detach_wait.c.  here: for this node's transactions too.  Returns a bit for each node that is done. */
extern uint32 mtm_detach_wait(Oid parent, Oid partition, bool here);

/* detach_marks.c */
extern void mtm_detach_marks_init(void);
/* Before this transaction marks a partition as pending */
extern void mtm_detach_note_mark(void);
/* Runs a statement that is replicated as text, once the tables that it names are locked */
extern void mtm_run_seeing_marks(MtmUtility *call);

/* peers_have.c: errors out if it could not be done on another node.  alone: it is the
 * first thing that the transaction changes */
extern void mtm_check_peers_have(Node *stmt, bool alone);

/* own_extension.c */
/* Adds IF NOT EXISTS to a statement that creates our schema */
extern void mtm_own_extension_accept_schema(MtmUtility *call);
/* Is it a superuser's statement that makes or updates our extension? */
extern bool mtm_own_extension_concerned(Node *stmt);
extern void mtm_own_extension(MtmUtility *call);
/* Did its scripts make this object, or is it its schema? */
extern bool mtm_own_extension_has(Oid class, Oid object);
pg_noreturn extern void mtm_own_extension_refuse(const char *what);

/* nodes_role.c: errors out if the nodes could not connect any more */
extern void mtm_keep_nodes_role(Node *stmt);

/* roles.c: text of CREATE/ALTER ROLE with the stored verifier */
extern bool mtm_role_has_password(Node *stmt);
extern char *mtm_role_statement(Node *stmt);
/* The verifier; NULL for a role that has none */
extern char *mtm_role_stored_password(const char *role);

/* role_login.c */
extern bool mtm_role_login_only(const Node *stmt);
extern void mtm_role_login_run(MtmUtility *call, MtmDdlScope *scope);

/* confine.c: closes the tables that the statement needs on all nodes */
extern void mtm_confine_statement(Node *stmt, const MtmUtility *call);

/* lock_tables.c: locks what the statement renames under its writers' feet */
extern void mtm_lock_before_rename(Node *stmt);
/* Waits for their writers before the row type is locked, because the applier needs it to read their rows */
extern void mtm_lock_users_of_rows(const Node *stmt);
/* After CLUSTER ... USING */
extern void mtm_cluster_statement(const ClusterStmt *stmt);
/* After LOCK TABLE */
extern void mtm_lock_statement(const LockStmt *stmt);

/* Changes with each row that is written, in the catalogs too */
extern CommandId mtm_ddl_count_changes(void);
/* probe.c: true if it is certain to fail or do nothing.  With raise_denial, the lack of a privilege is an error. */
extern bool mtm_ddl_probe(const MtmUtility *call, bool raise_denial);

/* fence.c */
/* Of the transaction that is alone with its DDL.  No transaction is ever certified with it. */
#define MTM_DDL_ALONE_KEY	mtm_db_key(UINT64CONST(0x6d746d2d6f6e6521))
/* The tables whose writers the statement is likely to keep out */
extern List *mtm_ddl_tables(Node *stmt);
/* Fences those, unless stmt is NULL, and that key if alone is set.  Returns false if it has got none of them. */
extern bool mtm_fence_get(Node *stmt, bool alone, TimestampTz deadline);
extern void mtm_fence_pre_commit(void);
extern int	mtm_fence_count(void);
/* Keeps that many of the oldest fences.  Raises no error. */
extern void mtm_fence_release(int keep);
extern void mtm_ddl_fence_init(void);

/* row_source.c */
typedef struct MtmRowSource
{
	Oid			relid;			/* table that is altered */
	List	   *new_columns;	/* names */
	bool		send;			/* its rows must be sent */
	bool		empty_first;	/* ... and be gone when others run the statement */
} MtmRowSource;

/* Before anything looks at the table of ALTER TABLE */
extern void mtm_row_source_lock(Node *stmt);
extern void mtm_row_source_before(Node *stmt, const char *query_string, MtmRowSource *source);
extern void mtm_row_source_empty(const MtmRowSource *source);
extern void mtm_row_source_after(MtmRowSource *source);
/* In an applier, for ALTER COLUMN ... TYPE */
extern void mtm_row_source_adapt(Oid relid, AlterTableCmd *cmd);

/* row_check.c.  ignored: names of columns that each node has filled with values of its own */
extern void mtm_record_row_check(Oid relid, List *ignored);

/* materialized.c: raises an error unless the caller is a step of a replicated transaction */
extern void mtm_ddl_require_applier(void);

/* materialized.c.  Not the statement travels, but what it does */
extern bool mtm_materialized_keeps_readers(Node *stmt);
extern void mtm_materialized_refresh_concurrently(MtmUtility *call);
/* Asynchronous cluster: is this the one kind of refresh that is replicated? */
extern bool mtm_materialized_populates(const RefreshMatViewStmt *stmt);
/* Before it runs: does it fill a materialized view? */
extern bool mtm_materialized_fills(Node *stmt);
/* After the statement: send the view's rows */
extern void mtm_materialized_after(Node *stmt, const MtmDdlScope *scope);
/* Delete all rows elsewhere: others follow */
extern void mtm_record_empty(Oid relid);
extern void mtm_delete_all_rows(Relation rel);
/* In the applier: rows come by themselves */
extern void mtm_materialized_adapt(Node *stmt);
/* The table's rows are what they are here: sends all of them */
extern void mtm_send_rows(Oid relid);
/* May a query write something else on another node?  A walker */
extern bool mtm_query_is_local(Node *node, void *context);

/* local_table.c: around a statement that may rename or drop tables of the list */
extern List *mtm_local_list_before(Node *stmt);
extern void mtm_local_list_after(List *tables);

/* unlogged.c: replaces the call's statement if it would make an unlogged relation that is to be shared */
extern void mtm_unlogged_share(MtmUtility *call);
extern void mtm_unlogged_init(void);

/* guards.c */
extern void mtm_guard_copy(const CopyStmt *stmt);
extern void mtm_guard_access_methods(const MtmDdlScope *scope);
/* Errors out if it would take from the first superuser what the nodes need */
extern void mtm_guard_first_superuser(Node *stmt);

extern int	mtm_ddl_fence_timeout;	/* ms; 0: no fences */

#endif							/* MTM_DDL_PRIVATE_H */
