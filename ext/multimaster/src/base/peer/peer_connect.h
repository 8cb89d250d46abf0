/*-------------------------------------------------------------------------
 *
 * peer_connect.h
 *		Connecting to another server without waiting, address by address.
 *
 * libpq goes on to the next of several hosts or addresses when one refuses; when
 * one does not answer at all, only its functions that wait do so.  Here each
 * address is an attempt of its own, with a time of its own.
 *
 * A server that has no connection slot left is asked again, for a spare WAL sender slot (node_session.c).
 *
 * The caller waits for events on the socket, if there is one, and for due_ms.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_PEER_CONNECT_H
#define MTM_PEER_CONNECT_H

#include "postgres.h"

#include "base/node/node.h"
#include "peer_address.h"

typedef enum MtmConnectState
{
	MTM_CONNECT_GOES_ON,
	MTM_CONNECT_DONE,			/* conn is the caller's */
	MTM_CONNECT_FAILED			/* error says why, for each address */
} MtmConnectState;

typedef struct MtmConnect
{
	char		conninfo[MTM_CONNINFO_MAX];
	char		name[32];		/* application_name */
	NameData	dbname;			/* if set before the first poll, it replaces the one in conninfo */
	bool		patient;		/* the last address has as long as the caller waits */
	bool		unresolved;		/* the one address was given, and the names are looked up only if it fails */
	MtmLookup  *lookup;
	MtmAddresses addresses;
	int			at;				/* being tried */
	uint64		since_ms;		/* lookup, or this address */
	struct pg_conn	   *conn;
	uint32		events;			/* on PQsocket(conn); 0: none */
	uint64		due_ms;
	bool		answered;		/* FAILED: a server answered, and did not let us in */
	int			refusal;		/* its SQLSTATE for an ordinary connection, or 0 */
	bool		borrows;		/* this attempt asks for a WAL sender slot */
	char		error[512];
} MtmConnect;

extern void mtm_connect_start(MtmConnect *c, const char *conninfo, const char *name, bool patient,
							  uint64 now_ms);
/* Instead of that, for a patient caller who knows an address to which the connection string has led */
extern void mtm_connect_start_at(MtmConnect *c, const char *conninfo, const char *name, const MtmAddress *address, uint64 now_ms);
/* ready: one of the events came */
extern MtmConnectState mtm_connect_poll(MtmConnect *c, bool ready, uint64 now_ms);
/* Give up; nothing to do after DONE or FAILED */
extern void mtm_connect_end(MtmConnect *c);
/* libpq's message on one line; at most size */
extern void mtm_connect_message(const struct pg_conn *conn, char *message, size_t size);

#endif							/* MTM_PEER_CONNECT_H */
