/*-------------------------------------------------------------------------
 *
 * diagnosis.h
 *		What is wrong with the cluster as this node sees it, and what to do about it.
 *
 * D1. A code keeps its meaning in all releases; texts and remedies may change.
 * D2. The rules read no replicated table and ask no other node, so they work in
 *	   every state of the node.
 * D3. Without a login, they reveal no role, table, slot or value, nor an error
 *	   that could contain one.  On a member they then read only shared memory.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_DIAGNOSIS_H
#define MTM_DIAGNOSIS_H

#include "postgres.h"

#include "nodes/pg_list.h"

#include "resources.h"

/* In ascending order; the worst one decides the exit code of "mtm status" */
typedef enum MtmSeverity
{
	MTM_NOTICE,
	MTM_RISK,					/* for example to backups or health checks */
	MTM_ERROR,					/* replication continues in spite of it */
	MTM_DIFFERENCE,
	MTM_OUTAGE					/* a member is missing or does not replicate */
} MtmSeverity;

typedef struct MtmProblem
{
	int			node;			/* 0 if it concerns the whole cluster */
	const char *code;
	MtmSeverity severity;
	bool		local;			/* other nodes know less about it, or nothing */
	const char *text;
	const char *remedy;			/* this and the following may be NULL */
	const char *if_lost;		/* removes the node if it will not come back */
	const char *to_replace;		/* replaces it if its data is lost */
} MtmProblem;

/* A replication slot or a standby, without its name (D3) */
typedef struct MtmWalReader
{
	const char *kind;
	const char *state;
	uint64		bytes;			/* of WAL that a slot retains, or a standby has yet to replay */
	bool		at_risk;
} MtmWalReader;

typedef struct MtmDiagnosis
{
	List	   *problems;
	MtmSeverity worst;			/* MTM_NOTICE if there are none */
	int			stalled_slots;
	int			failing_standbys;
	uint64		retained_bytes; /* by the oldest replication slot */
	uint32		xid_age;		/* of the oldest one that is not frozen */
	uint32		multixact_age;
	List	   *slots;			/* of MtmWalReader */
	List	   *standbys;		/* likewise */
	MtmResources resources;
} MtmDiagnosis;

extern void mtm_diagnosis_init(void);
/* Called by the HTTP worker */
extern void mtm_report_endpoint_down(bool down);
extern void mtm_diagnosis_note_reload(void);
/* Likewise, before each sleep.  Returns how long that may be, up to sleep_ms. */
extern long mtm_logins_poll(long sleep_ms);

/* With logged_in, the result is for the current user and needs a transaction */
extern MtmDiagnosis mtm_diagnose(bool logged_in);
extern int	mtm_problem_count(const MtmDiagnosis *diagnosis, const char *code);
extern const char *mtm_severity_name(MtmSeverity severity);

/* Time since the consensus worker last ran its loop; these take no lock */
extern uint64 mtm_worker_silence_ms(void);
extern bool mtm_worker_is_alive(void);

#endif							/* MTM_DIAGNOSIS_H */
