/*-------------------------------------------------------------------------
 *
 * unstarted.h
 *		Recognizes a server that is a node but whose consensus worker has not started.
 *
 */
#ifndef MTM_UNSTARTED_H
#define MTM_UNSTARTED_H

/* The identity of such a node, as read from its node file */
typedef struct MtmUnstarted
{
	int			node_id;		/* 0 if the file cannot be read */
	const char *cluster_uuid;	/* NULL if the file cannot be read */
} MtmUnstarted;

/* Is this a node whose worker has not yet published its ID?  If so, fills *node, unless that is NULL. */
extern bool mtm_unstarted(MtmUnstarted *node);

/* Records the error that made the consensus worker's startup fail.  NULL clears it. */
extern void mtm_start_error_set(const char *error);

/* Returns the recorded startup error, or NULL if there is none */
extern const char *mtm_start_error(void);

/* These return text for messages: the reason ("its consensus worker ..."), and the remedy */
extern const char *mtm_unstarted_why(void);
extern const char *mtm_unstarted_remedy(void);

/*
 * Returns the reason and the remedy as complete sentences.  "who" is their subject, such as "Node" or
 * "Referee".
 */
extern const char *mtm_unstarted_sentence(const char *who);

/* Raises ERRCODE_CANNOT_CONNECT_NOW if this is a node whose worker has not started */
extern void mtm_require_started(void);

/* Like mtm_require_started(), but also raises an error (55000) if the server is not in a cluster */
extern void mtm_require_node(void);

/* Raises the error (55000) that this server is already a node */
extern void mtm_refuse_second_cluster(void);

#endif							/* MTM_UNSTARTED_H */
