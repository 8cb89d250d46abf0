/*-------------------------------------------------------------------------
 *
 * cause.h
 *		Why a node has stopped or refuses its peers, as a code.
 *
 * The reason for which a node stops is a sentence for people.  Its cause is for decisions, such as
 * the choice of a remedy, and accompanies the reason wherever that goes: in shared memory, in the
 * node file, in STATUS messages, and in the error with which a link is refused.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_CAUSE_H
#define MTM_CAUSE_H

#include "postgres.h"

struct pg_result;				/* libpq-fe.h conflicts with some headers of the server */

/* STATUS messages contain these numbers, and files and errors their names.  Add new ones at the end. */
typedef enum MtmCause
{
	MTM_CAUSE_NONE,
	MTM_CAUSE_OTHER,			/* the administrator may be able to fix it */
	MTM_CAUSE_REBUILD,			/* its Raft log or data directory does not fit the cluster's history */
	MTM_CAUSE_DAMAGED_PAGE,		/* the applier has met a damaged page, or misses a file */
	MTM_CAUSE_WRAPAROUND,		/* the applier gets no transaction ID or multixact */
	MTM_CAUSE_REPLACED,			/* another server has been given its ID */
	MTM_CAUSE_PARTED,			/* it was removed from an asynchronous cluster */
	MTM_CAUSE_SET_BACK,			/* an asynchronous node was restored from an older copy, or has merged from one */
	MTM_CAUSE_COPY,				/* this server is a restored or promoted copy of a node */
	MTM_CAUSE_UNSTARTED,		/* its consensus worker has not started */
	MTM_CAUSE_BEHIND			/* it has missed more of the Raft log than is kept */
} MtmCause;

/* Earlier releases, and the mtm command, look for these words in reasons and errors. */
#define MTM_LINK_DISABLED	" is disabled: "
#define MTM_COPIED_PHRASE	"is a restored or promoted copy"
#define MTM_REPLACED_PHRASE "was replaced by another server"
#define MTM_SET_BACK_PHRASE "data directory is that of an earlier time"
#define MTM_PARTED_REASON	"it was taken out of its cluster, and what was written here since is nowhere else"

extern const char *mtm_cause_name(MtmCause cause);
extern MtmCause mtm_cause_of_reason(const char *name, const char *reason);
extern bool mtm_cause_needs_rebuild(MtmCause cause);

extern int	mtm_errcause(MtmCause cause);
extern MtmCause mtm_cause_of_answer(const struct pg_result *answer);
extern MtmCause mtm_cause_of_error(const ErrorData *error);

#endif							/* MTM_CAUSE_H */
