/*-------------------------------------------------------------------------
 *
 * divergence.h
 *		Whether this node's applier has stopped, and whether the node is quarantined.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_NODE_DIVERGENCE_H
#define MTM_NODE_DIVERGENCE_H

#include "shared.h"

typedef enum MtmResume
{
	MTM_RESUME_NONE,
	MTM_RESUME_RETRY,			/* try the entry again */
	MTM_RESUME_FORCE			/* and get past it if it still fails */
} MtmResume;

extern void mtm_divergence_init(void);
/* As it is sent to the other members */
extern void mtm_divergence_read(struct wire_divergence *divergence);
/* Sentences that say what to do; NULL: the node is not disabled for a reason of this module */
extern const char *mtm_divergence_remedy(void);

/* ---- consensus worker ---- */

/*
 * Before anything is applied.  copied_upto: position of a database that was just copied, else 0.
 * has_file: an earlier start has created the file, so the node is quarantined if it is gone.
 */
extern void mtm_divergence_load(int node_id, uint64 copied_upto, bool has_file);
/* Takes note of the other members' verdicts.  Returns whether this node is quarantined. */
extern bool mtm_divergence_listen(const struct order *order);

/* ---- applier ---- */

/* Makes verdicts and quarantine durable, if they have changed */
extern void mtm_divergence_save(void);
extern void mtm_divergence_set_unacknowledged(uint32 count);
extern void mtm_divergence_set_apply_failures(int count);
/* Tells the other members that this entry fails */
extern void mtm_divergence_vote(uint64 index, uint32 vote);
/* Disables the node.  resumable: the SQL objects have mtm.resume_node() */
extern void mtm_divergence_stop(MtmCause cause, const char *reason, bool resumable);
/* Takes back both */
extern void mtm_divergence_continue(void);
extern void mtm_divergence_add_verdict(const struct wire_verdict *verdict);
/* The verdict that covers this entry, or NULL */
extern const struct wire_verdict *mtm_verdict_for(const struct wire_divergence *divergence, uint64 index);
extern MtmResume mtm_divergence_take_request(void);
/* On the administrator's request: from now on, what cannot be applied may be skipped */
extern void mtm_quarantine_begin(uint64 index);
extern bool mtm_quarantine_may_skip(void);
/* This entry is not applied as it was written.  Returns false if the node is not quarantined. */
extern bool mtm_quarantine_note_difference(uint64 index);

/* ---- sessions ---- */

/* Returns the entry at which the applier has stopped; 0: it has not, and nothing is requested */
extern uint64 mtm_divergence_request(MtmResume request);
/* Has the applier taken the request, and stopped again? */
extern bool mtm_divergence_stopped_again(void);
/* The nodes were found equal at or after that log index.  Returns false if that is too long ago. */
extern bool mtm_quarantine_end(uint64 compared_since);

#endif							/* MTM_NODE_DIVERGENCE_H */
