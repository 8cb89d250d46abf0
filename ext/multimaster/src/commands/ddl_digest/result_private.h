/*-------------------------------------------------------------------------
 *
 * result_private.h
 *		What the files of commands/ddl_digest/ share.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_RESULT_PRIVATE_H
#define MTM_RESULT_PRIVATE_H

#include "commands/catalog/facts.h"
#include "result.h"

typedef struct MtmTouchedObject
{
	Oid			class_id;		/* these two are the hash key */
	Oid			id;
	char	   *dropped;		/* its name, if it was dropped */
	bool		by_script;		/* ... by the script of an extension */
	Oid			first_file;		/* of a relation that the statement created */
	bool		columns;		/* a column was added or altered */
	bool		rows;			/* mtm_result_note_rows() */
	bool		sent;			/* mtm_result_note_sent() */
} MtmTouchedObject;

/* It may list too much, for example after a subtransaction was rolled back */
typedef struct MtmCollection
{
	MemoryContext context;
	MemoryContextCallback forget;
	CommandId	since;
	HTAB	   *index;
	List	   *objects;		/* MtmTouchedObject, in the order of first use */
	HTAB	   *scopes;			/* of dropped objects */
} MtmCollection;

/* NULL if nothing is being collected */
extern MtmCollection *mtm_collection;

/* Adds the object if necessary */
extern MtmTouchedObject *mtm_touched_object(Oid class_id, Oid id);
extern bool mtm_has_replicated_rows(Oid relid);

typedef struct MtmDigestFact
{
	Oid			class_id;
	MtmFact		fact;			/* a long value is abbreviated */
} MtmDigestFact;

typedef struct MtmDigestTable
{
	const char *schema;
	const char *name;
	const char *checksum;		/* empty if the rows are not compared */
} MtmDigestTable;

typedef struct MtmDigest
{
	int			server_version;
	const char *salt;
	List	   *facts;			/* MtmDigestFact */
	List	   *tables;			/* MtmDigestTable */
	StringInfo	names;			/* if not NULL, receives the unabbreviated texts */
} MtmDigest;

/* describe.c.  Facts need fixed settings; returns the level for AtEOXact_GUC(). */
extern int	mtm_digest_settings(void);

/* Adds the facts that were written */
extern void mtm_digest_add_collected(MtmDigest *digest);

/* Adds all facts about an object, marked as unchanged */
extern void mtm_digest_add_object(MtmDigest *digest, Oid class_id, Oid id);
extern char *mtm_digest_checksum(Oid relid);

/* digest.c */
extern MtmDigest mtm_digest_decode(const MtmChange *change);

#endif							/* MTM_RESULT_PRIVATE_H */
