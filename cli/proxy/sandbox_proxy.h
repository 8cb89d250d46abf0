/*-------------------------------------------------------------------------
 *
 * sandbox_proxy.h
 *		HAProxy and PgBouncer of a sandbox.
 *
 *-------------------------------------------------------------------------
 */
#ifndef SANDBOX_PROXY_H
#define SANDBOX_PROXY_H

#include "../server/sandbox.h"

extern int	sandbox_front_port(const struct sandbox *sb);	/* HAProxy's first */
extern int	sandbox_pgbouncer_port(const struct sandbox *sb);
/* The sandbox uses the ports from sb->port to this one */
extern int	sandbox_last_port(const struct sandbox *sb);
extern const char *sandbox_proxy_dir(const struct sandbox *sb, const char *name);
extern const char *sandbox_haproxy_socket(const struct sandbox *sb);
extern const char *sandbox_pgbouncer_conninfo(const struct sandbox *sb, const char *database);
/* Are the programs there?  Errors are printed, by these and those below. */
extern enum mtm_exit sandbox_check_proxies(void);
extern enum mtm_exit sandbox_write_proxies(const struct sandbox *sb, const char *password, bool per_connection,
										   bool all_databases, bool standard);
extern enum mtm_exit sandbox_start_proxies(const struct sandbox *sb, int timeout_s);
extern enum mtm_exit sandbox_stop_proxies(const struct sandbox *sb);
/* "running" or "stopped" of proxy 0, 1; NULL: there are no more */
extern const char *sandbox_proxy_state(const struct sandbox *sb, int which, const char **name);

#endif							/* SANDBOX_PROXY_H */
