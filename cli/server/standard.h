/*-------------------------------------------------------------------------
 *
 * standard.h
 *		The choices made for a new cluster, and what "standard" means.
 *
 *-------------------------------------------------------------------------
 */
#ifndef STANDARD_H
#define STANDARD_H

#include <libpq-fe.h>
#include <stdbool.h>

#include "../base/command.h"
#include "server_sql.h"

/* The setting that marks the nodes of a standard cluster */
#define STANDARD_SETTING	"multimaster.standard"
/* A setting of the home of a converted cluster.  Unlike the mark, it reaches older standbys and backups, through the WAL. */
#define STANDARDIZED_SETTING "mtm.standardized"
/* Another one: the clusters that this one was restored or promoted from; see backup/repository.h */
#define ANCESTORS_SETTING	"mtm.ancestors"
#define STANDARD_LEVEL		"strict-leased"

struct cluster_choices
{
	bool		standard;		/* implies the other two */
	const char *consistency;	/* NULL: not chosen, which means relaxed */
	bool		all_databases;
};

extern const struct cluster_choices standard_choices;

/* Reads --standard, --consistency and --all-databases.  Prints an error if they contradict each other. */
extern enum mtm_exit choices_from_options(const struct invocation *inv, struct cluster_choices *choices);

/* Is this server marked as a node of a standard cluster, or a copy of one?  False if it does not answer. */
extern bool cluster_is_standard(PGconn *conn);

/* The port of the HTTP endpoint beside a server's port: 8008 for 5432, and different for each server of a machine */
extern int	standard_http_port(int server_port);

#define ENDPOINT_SETTINGS	2

/*
 * Fills "changes" with what enables the endpoint wherever the server listens, and returns their number.
 * There are none if the endpoint is enabled already.  The library need not be loaded yet.
 */
extern int	standard_endpoint(const struct server *s, struct setting_change *changes);

/* Will this server have failover slots in a standard cluster, but only after a restart? */
extern bool standard_slots_need_restart(const struct server *s);

#endif							/* STANDARD_H */
