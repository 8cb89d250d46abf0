/*-------------------------------------------------------------------------
 *
 * debian.h
 *		Support for servers that are managed by Debian's postgresql-common.
 *
 * Such a server has its configuration in /etc/postgresql/VERSION/NAME and its log in
 * /var/log/postgresql.  pg_lsclusters lists it, and the system starts it at boot.  We call the package's
 * own programs, so that we need not know how it locates its files.
 *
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

/* Finds the server that uses the data directory.  Returns false if postgresql-common knows of none. */
extern bool debian_find(const char *data_dir, struct debian_server *d);

/*
 * Returns an unused name under which the current user can register the server with postgresql-common, or
 * NULL if that is impossible.  In that case *why gives the reason, except that *why is NULL too if the
 * package is not installed or pgbin is not Debian's.
 */
extern const char *debian_free_name(const char *data_dir, const char *pgbin, int major, int port, const char **why);

/* Registers a data directory with postgresql-common, which moves its configuration files to /etc */
extern enum mtm_exit debian_adopt(const char *data_dir, const char *side, const char *name, int major, int port,
								  struct debian_server *d);

/*
 * Returns the postgresql.conf lines in which Debian sets a server's paths and name.  "conf" is that
 * file's directory.
 */
extern const char *debian_places(const char *conf, const char *data_dir);

/* Removes the server's files outside its data directory.  Returns false if a configuration file remains. */
extern bool debian_forget(const struct debian_server *d);

/* Makes systemd reload its list of servers.  Does nothing unless we are root. */
extern void debian_tell_system(void);

/* Starts the server with pg_ctlcluster, which uses systemd if that is running.  Returns the exit code. */
extern int	debian_start(const struct debian_server *d);

/*
 * Returns a setting of the server in data_dir, which need not be running.  The configuration may be in
 * another directory, as on Debian; we find it from postmaster.opts or else from pg_lsclusters.  Returns
 * NULL if it cannot be found or is invalid.
 */
extern const char *server_setting(const char *data_dir, const char *name);

#endif							/* DEBIAN_H */
