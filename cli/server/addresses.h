/*-------------------------------------------------------------------------
 *
 * addresses.h
 *		The addresses to which a connection string leads, one by one.
 *
 * libpq goes on to the next one when a server refuses.  When it does not answer,
 * only those of its functions do so that cannot be interrupted.
 *
 *-------------------------------------------------------------------------
 */
#ifndef ADDRESSES_H
#define ADDRESSES_H

#include <libpq-fe.h>

#define ADDRESSES_MAX	16

/* As libpq wants them; "": not given */
struct address
{
	const char *host;
	const char *hostaddr;
	const char *port;
};

/* Of a connection that was begun.  0: libpq shall go its own way */
extern int	addresses_of(PGconn *conn, struct address *list);
/* The same connection, to that one alone */
extern PGconn *address_connect(PQconninfoOption *options, const struct address *address);

#endif							/* ADDRESSES_H */
