/*-------------------------------------------------------------------------
 *
 * unstarted.h
 *		Is this server a node?  Also while its consensus worker has not started.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_UNSTARTED_H
#define MTM_UNSTARTED_H

/* What its node file says */
typedef struct MtmUnstarted
{
	int			node_id;		/* 0: that cannot be read */
	const char *cluster_uuid;	/* NULL then */
} MtmUnstarted;

/* Is this a node whose worker has not told its number yet?  node may be NULL. */
extern bool mtm_unstarted(MtmUnstarted *node);

/* The consensus worker's: what has ended its start; NULL: nothing any more */
extern void mtm_start_error_set(const char *error);
/* NULL: there was none */
extern const char *mtm_start_error(void);
/* For people: "its consensus worker ...", and what to do about it */
extern const char *mtm_unstarted_why(void);
extern const char *mtm_unstarted_remedy(void);
/* Both; who: "Node" or "Referee" */
extern const char *mtm_unstarted_sentence(const char *who);

/* 57P03 on such a node */
extern void mtm_require_started(void);
/* The same, and 55000 on a server that is in no cluster */
extern void mtm_require_node(void);
/* 55000: this server is a node already */
extern void mtm_refuse_second_cluster(void);

#endif							/* MTM_UNSTARTED_H */
