/*-------------------------------------------------------------------------
 *
 * overlap_private.h
 *		What the files that compare concurrent DDL share.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_OVERLAP_PRIVATE_H
#define MTM_OVERLAP_PRIVATE_H

#include "catalog/objectaddress.h"
#include "utils/hsearch.h"

#include "overlap.h"

/* ---- words.c ---- */

/* No word has these hashes */
#define MTM_WORD_ALL		0
#define MTM_WORD_NOTHING	1

/* A word's hash is XORed with one of these, to say how a transaction has used it */
#define MTM_IN_TEXT			0
#define MTM_IN_DIGEST		0x5bd1e995U
#define MTM_INSPECTED		0x27d4eb2fU /* in a statement that reads more of an object than it locks */
#define MTM_WHOLE_SCHEMA	0x9b05688cU /* a schema whose objects it has all changed */

extern uint32 mtm_next_word(const char **text);
extern uint32 mtm_first_word(const char *name);

/* Arbitrary values: in a log entry, they are XORed with the name */
typedef enum MtmNameChange
{
	MTM_NAME_ALTERED = 0x165667b1,
	MTM_NAME_DEFINED = 0x3c6ef372,
	MTM_NAME_REMOVED = 0x510e527f	/* dropped or renamed */
} MtmNameChange;

/* By the hashes of their first words */
typedef struct MtmChangedName
{
	uint32		name;
	uint32		schema;			/* MTM_WORD_ALL: it is in none, or that is not known */
	MtmNameChange change;
	bool		renamed;
} MtmChangedName;

/* Returns false if the object does not exist, or is of a class whose names are not tracked */
extern bool mtm_words_of_object(const ObjectAddress *object, MtmChangedName *name);
extern bool mtm_class_has_words(Oid class);

/* ---- overlap.c ---- */

/* Has a statement used this word before that log entry was visible? */
extern bool mtm_overlap_used_word(uint32 hash, uint64 index);
/* Has one looked at objects that it does not name? */
extern bool mtm_overlap_reads_all(void);

/* ---- overtaken.c ---- */

extern void mtm_overtaken_note_drop(Oid class, Oid object);
extern void mtm_overtaken_publish(const MtmOverlap *overlap);
extern void mtm_overtaken_reset(void);
/* Does a statement's text or digest have the name in that key, if it stands for such a change? */
extern bool mtm_overtaken_names(uint64 key, MtmNameChange change, uint64 index);

/* ---- unrelated.c ---- */

extern void mtm_unrelated_note_creation(Oid class, Oid object);
extern void mtm_unrelated_reset(void);

/* ---- head_start.c ---- */

extern void mtm_head_start_init(void);

/* ---- code_reach.c ---- */

typedef struct MtmCodeReach
{
	bool		unbounded;		/* the rest is then incomplete */
	HTAB	   *words;			/* uint32 */
	HTAB	   *relation_keys;	/* uint64 */
} MtmCodeReach;

#endif							/* MTM_OVERLAP_PRIVATE_H */
