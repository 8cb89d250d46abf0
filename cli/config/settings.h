/*-------------------------------------------------------------------------
 *
 * settings.h
 *		The server settings of all nodes, side by side.
 *
 *-------------------------------------------------------------------------
 */
#ifndef CONFIG_SETTINGS_H
#define CONFIG_SETTINGS_H

#include "../base/table.h"
#include "../server/node_status.h"

/* Begins as {0} */
struct settings
{
	struct setting *first;		/* ordered by name, and then by node */
};

/* Returns an error message or NULL.  Nodes must be added in ascending order. */
extern const char *settings_read_node(struct settings *all, PGconn *conn, int node, int timeout_ms);
/* One setting, or with NULL those that the cluster has set, that differ, or that await a restart */
extern struct table *settings_table(const struct settings *all, const char *name);
/* Do two readings show the same nodes with the same configuration of this setting? */
extern bool settings_unchanged(const struct settings *before, const struct settings *after, const char *name);
extern void settings_print_differences(FILE *out, const struct settings *all);

/* ---- config.c ---- */
/* Runs a statement that changes all nodes */
struct cluster_view;
extern enum mtm_exit config_send_change(const struct cluster_view *view, const char *sql, int nparams, const char *const *params);

#endif							/* CONFIG_SETTINGS_H */
