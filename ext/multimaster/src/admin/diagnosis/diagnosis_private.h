/*-------------------------------------------------------------------------
 *
 * diagnosis_private.h
 *		What the rules share.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_DIAGNOSIS_PRIVATE_H
#define MTM_DIAGNOSIS_PRIVATE_H

#include "base/node/node.h"
#include "diagnosis.h"

typedef struct Findings
{
	MtmDiagnosis result;
	bool		logged_in;
	const char *target;			/* ends a remedy whose mtm command connects to a node */
	bool		local;			/* for the problems that are reported next */
	int			my_id;
	MtmMemberStatus members[MTM_MAX_NODES + 1]; /* this node's own entry is up to date */

	/* only in an asynchronous cluster */
	char	   *part_command[MTM_MAX_NODES + 1];
	uint64		journal_bytes;
} Findings;

/* Adds a problem unless the same one is there already.  The caller sets the remedies. */
extern MtmProblem *mtm_problem(Findings *f, const char *code, MtmSeverity severity, int node,
							   const char *format,...) pg_attribute_printf(5, 6);

extern void mtm_diagnose_members(Findings *f);
extern void mtm_diagnose_wal(Findings *f);
extern void mtm_diagnose_logical(Findings *f);

#endif							/* MTM_DIAGNOSIS_PRIVATE_H */
