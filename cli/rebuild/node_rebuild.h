/*-------------------------------------------------------------------------
 *
 * node_rebuild.h
 *		The state of "mtm node rebuild".
 *
 * DIR.rebuild holds:
 * 	 rebuild.conf	how far it has come
 * 	 settings/		the configuration files that are rewritten to run the copy
 * 	 tls.conf		the node's TLS settings, which the copy runs with
 * 	 saved/			what cannot stay in place; becomes DIR.before-mtm at the end
 * 	 scratch		output of a query
 *
 *-------------------------------------------------------------------------
 */
#ifndef NODE_REBUILD_H
#define NODE_REBUILD_H

#include "../standby/standby.h"

struct rebuild
{
	const struct invocation *inv;
	struct standby s;
	int			timeout_s;
	const char *kept;			/* DIR.rebuild */
	bool		look_again;		/* the server was running when its contents were listed */
	/* in rebuild.conf there */
	const char *step;			/* NULL: it has not begun */
	int			number;
	const char *cluster;		/* of the source */
	const char *host;
	const char *port;			/* NULL: the one of the node that is copied */
	const char *options;		/* of the server's command line; NULL: there was none */
	bool		refresh;		/* the old data is used: most of it may be alike */
	int			source;			/* the node that is copied; 0: not noted */
	const char *name;			/* of the role and slot there */
	bool		wal_limit;		/* it had no max_slot_wal_keep_size, and gets one for the copy */
	bool		own_rules;		/* the copy runs with the pg_hba.conf and pg_ident.conf that are in DIR */
	bool		archived;		/* the node had a WAL archive */
	bool		restored;		/* settings/ has been put back; from then on the files in DIR count */
	bool		restarted;		/* with its own settings; from then on it may have a vote */
};

/* ---- node_rebuild_keep.c; false: an error was printed ---- */

/* Removes our files from DIR.rebuild, except saved/.  Only while rebuild.conf does not count on them. */
extern bool keep_forget(const struct rebuild *r);
/* Refuses a DIR.rebuild that mtm did not make */
extern enum mtm_exit keep_check_directory(const struct rebuild *r);
/* Refuses a configuration with which the server would not start, or not replicate, as far as that shows without a start */
extern enum mtm_exit keep_check_start(const struct rebuild *r);
/* Sets options, own_rules and archived, and says what will be kept; changes nothing */
extern enum mtm_exit keep_examine(struct rebuild *r, const struct primary *p, bool is_node);
/* Adds to the node's own pg_hba.conf the addresses of nodes that the source has admitted in the meantime */
extern bool keep_admit_nodes(const struct rebuild *r, const struct primary *p);
extern bool keep_settings(const struct rebuild *r);
/* Makes room for the copy; the server is stopped */
extern bool keep_and_clear(const struct rebuild *r, const struct primary *p);
/* Gives the copy the node's TLS settings, since the source's keys are not copied */
extern bool keep_for_copy(const struct rebuild *r);
/* Only once, so that a repeated command does not undo corrections */
extern bool keep_restore_settings(struct rebuild *r);
/* At the end: hands over saved/, and says what became of archiving */
extern bool keep_finish(const struct rebuild *r);

#endif							/* NODE_REBUILD_H */
