/*-------------------------------------------------------------------------
 *
 * referee.h
 *		The referee of a cluster of two nodes.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_REFEREE_H
#define MTM_REFEREE_H

/* ERROR unless a cluster of so many nodes may have one */
extern void mtm_referee_check_count(int n_nodes);
/* ERROR unless that server can become one; changes nothing there */
extern void mtm_referee_examine(const char *conninfo);
/* Make it the referee of this node's cluster; what was done is undone on ERROR */
extern void mtm_referee_add(const char *conninfo);

#endif							/* MTM_REFEREE_H */
