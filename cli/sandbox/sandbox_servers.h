/*-------------------------------------------------------------------------
 *
 * sandbox_servers.h
 *		Starting the servers of a sandbox.
 *
 *-------------------------------------------------------------------------
 */
#ifndef SANDBOX_SERVERS_H
#define SANDBOX_SERVERS_H

#include "../server/sandbox.h"

/* *started: those of nodes that did not run before */
extern enum mtm_exit sandbox_start_servers(const struct sandbox *sb, node_set nodes, int timeout_s, node_set *started);
extern enum mtm_exit sandbox_wait_online(const struct sandbox *sb, node_set nodes, int timeout_s);

#endif							/* SANDBOX_SERVERS_H */
