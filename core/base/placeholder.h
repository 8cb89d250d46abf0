/*-------------------------------------------------------------------------
 *
 * placeholder.h
 *		How an empty node of "mtm node run" rejects a connection.
 *
 * The answer shows that the member which had this address is gone, as a refused connection does.
 * libpq reports only the text of a failed login, so these texts must never change.
 *
 *-------------------------------------------------------------------------
 */
#ifndef PLACEHOLDER_H
#define PLACEHOLDER_H

#define PLACEHOLDER_MESSAGE "this node has no data yet and is waiting for its peers"

/* Follows that, while another node expects a member at this address */
#define PLACEHOLDER_WANTED	"; a cluster is trying to connect to it"

#endif							/* PLACEHOLDER_H */
