/*-------------------------------------------------------------------------
 *
 * record_private.h
 *		Shared by the record of comparisons, the background check and their callers.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_VERIFY_RECORD_PRIVATE_H
#define MTM_VERIFY_RECORD_PRIVATE_H

#include "record.h"
#include "verify.h"

#define MTM_MAX_FINDINGS		103 /* 100 tables, and the home's three other subjects */
#define MTM_SUBJECT_SIZE		(4 * NAMEDATALEN + 2)	/* two names, every character doubled */

typedef struct MtmMoment
{
	TimestampTz order;			/* by mtm_record_clock(); decides which is later */
	TimestampTz time;			/* by the system clock; for display and scheduling */
} MtmMoment;

typedef struct MtmFinding
{
	MtmDatabaseId database;
	char		subject[MTM_SUBJECT_SIZE];
	MtmMoment	found;
	bool		resolved;
	MtmNodeSet	odd_nodes;
	int64		differences;
} MtmFinding;

typedef struct MtmRecord
{
	uint64		cluster;
	MtmMoment	equal;			/* see MtmComparisonSummary */
	MtmMoment	checked;
	int			n_findings;
	MtmFinding	findings[MTM_MAX_FINDINGS];
} MtmRecord;

/* ---- record.c ---- */

extern void mtm_record_read(MtmRecord *record);

/* Subjects are those of the current database */
extern bool mtm_record_is_unresolved(const char *subject);

/* Read this before a comparison, and pass it as "started" with the result */
extern TimestampTz mtm_record_clock(void);
extern void mtm_record_result(TimestampTz started, const char *subject, MtmVerdict verdict,
							  MtmNodeSet odd_nodes, int64 differences);

/* All tables and definitions of the current database were found equal */
extern void mtm_record_database_equal(TimestampTz started);

/* A comparison of all databases has ended */
extern void mtm_record_full_result(TimestampTz started, bool equal);
extern void mtm_record_merge(const MtmRecord *other);

/* The connected data nodes that might lack something recorded here, and sending it to them */
extern MtmNodeSet mtm_record_recipients(void);
extern void mtm_record_publish(void);

/* ---- record_file.c ---- */

extern char *mtm_record_encode(const MtmRecord *record);
extern bool mtm_record_decode(const char *text, MtmRecord *record);

/* A failure of these is only a warning */
extern void mtm_record_load(MtmRecord *record);
extern void mtm_record_save(const MtmRecord *record);

/* ---- verifier_launch.c ---- */

extern int	mtm_verify_rate;

/* Should this node be working on the background check right now? */
extern bool mtm_verifier_should_check(void);

/* Returns the node that runs the check; if that is this one, *state says what it does */
extern int	mtm_verifier_state(const char **state);

/* Returns false if there is a worker already, which a restarted launcher cannot know */
extern bool mtm_verifier_attach(void);

/* Chooses the database of the next worker */
extern void mtm_verifier_continue_in(MtmDatabaseId database);

/* Is there other work, for which a worker in another database has to exit? */
extern bool mtm_verifier_needed_in_home(void);

/* The worker has done all that it could, so the next one need not be delayed */
extern void mtm_verifier_succeeded(void);

static inline bool
mtm_is_data_node(const MtmMemberStatus *member)
{
	return member->id != 0 && !member->referee && member->kind == RAFT_VOTER;
}

#endif							/* MTM_VERIFY_RECORD_PRIVATE_H */
