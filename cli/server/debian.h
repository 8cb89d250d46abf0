/*-------------------------------------------------------------------------
 *
 * debian.h
 *		Servers as Debian's postgresql-common keeps them.
 *
 * Their configuration is in /etc/postgresql/VERSION/NAME, their log in
 * /var/log/postgresql; pg_lsclusters lists them, and the system starts them.
 * That package's own programs are asked, so nothing here depends on how it
 * finds its files.
 *
 *-------------------------------------------------------------------------
 */
#ifndef DEBIAN_H
#define DEBIAN_H

#include <stdbool.h>

#include "../base/exit_codes.h"

struct debian_server
{
	const char *version;
	const char *name;
	const char *conf;			/* directory of its postgresql.conf */
	const char *log;
};

/* The one with that data directory; false: Debian knows none */
extern bool debian_find(const char *data_dir, struct debian_server *d);
/*
 * A name under which this user can make the server with these programs one of
 * Debian's; NULL: it cannot be one, and *why tells the reason, if Debian's package is there
 */
extern const char *debian_free_name(const char *data_dir, const char *pgbin, int major, int port, const char **why);
/* Takes over a data directory with its configuration in it, which moves to /etc */
extern enum mtm_exit debian_adopt(const char *data_dir, const char *side, const char *name, int major, int port,
								  struct debian_server *d);
/* What Debian puts into the postgresql.conf of a server, as lines of it; conf is its directory */
extern const char *debian_places(const char *conf, const char *data_dir);
/* Removes what is not in the data directory; false: some of it is left */
extern bool debian_forget(const struct debian_server *d);
/* Root only: has systemd look at the list of servers again */
extern void debian_tell_system(void);

/* Returns the exit code of pg_ctlcluster, which goes through systemd where that runs */
extern int	debian_start(const struct debian_server *d);

/*
 * A setting of the server in data_dir, whose configuration may lie elsewhere
 * (Debian): its last command line says where, or the system's list of servers.  NULL: it was
 * never started, and its configuration is not to be found.
 */
extern const char *server_setting(const char *data_dir, const char *name);

#endif							/* DEBIAN_H */
