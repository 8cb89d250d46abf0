/*-------------------------------------------------------------------------
 *
 * connections.c
 *		Nobody keeps a connection for long, and nobody keeps others out.
 *
 * Connections stand in a list by when their present request, or their wait for
 * the next one, began.  Whoever is longer at it than REQUEST_MS is cut off,
 * however busily it sends a byte now and then (libmicrohttpd's own timeout only
 * ends silent ones).  When there are too many, the oldest goes: a health check
 * takes milliseconds and is never the oldest, however many idle connections
 * somebody opens.
 *
 * To cut off is to shut the socket down; libmicrohttpd then sees its end and
 * cleans up.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <microhttpd.h>
#include <sys/socket.h>

#include "lib/ilist.h"
#include "utils/memutils.h"

#include "http_private.h"
#include "serve.h"

#define REQUEST_MS		10000

typedef struct Connection
{
	dlist_node	node;			/* in connections, unless cut off */
	int			fd;
	uint64		since_ms;
	bool		cut_off;
} Connection;

static dlist_head connections = DLIST_STATIC_INIT(connections);	/* oldest first */

HttpTraffics mtm_http_traffics;

static void
cut_off(Connection *connection)
{
	dlist_delete(&connection->node);
	mtm_http_traffics.connections--;
	connection->cut_off = true;
	shutdown(connection->fd, SHUT_RDWR);
}

static void
cut_off_oldest(void)
{
	cut_off(dlist_head_element(Connection, node, &connections));
}

void
mtm_http_connections_sweep(void)
{
	uint64		now_ms = mtm_http_clock_ms();

	while (!dlist_is_empty(&connections) &&
		   dlist_head_element(Connection, node, &connections)->since_ms + REQUEST_MS <= now_ms)
	{
		cut_off_oldest();
		mtm_http_traffics.closed_timeout++;
	}
}

/* Called by libmicrohttpd: must not throw */
void
mtm_http_connection_changed(void *cls, struct MHD_Connection *c, void **context,
							enum MHD_ConnectionNotificationCode what)
{
	Connection *connection = *context;
	int			fd = MHD_get_connection_info(c, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd;

	if (what == MHD_CONNECTION_NOTIFY_STARTED)
	{
		connection = MemoryContextAllocExtended(TopMemoryContext, sizeof(Connection),
												MCXT_ALLOC_NO_OOM | MCXT_ALLOC_ZERO);
		*context = connection;
		if (connection == NULL)
		{
			shutdown(fd, SHUT_RDWR);
			return;
		}
		connection->fd = fd;
		connection->since_ms = mtm_http_clock_ms();
		dlist_push_tail(&connections, &connection->node);
		if (++mtm_http_traffics.connections > HTTP_MAX_CONNECTIONS)
		{
			cut_off_oldest();
			mtm_http_traffics.closed_limit++;
		}
	}
	else if (connection != NULL)
	{
		if (!connection->cut_off)
		{
			dlist_delete(&connection->node);
			mtm_http_traffics.connections--;
		}
		*context = NULL;
		pfree(connection);
	}
}

/* A request was answered: the connection may wait for its next one */
void
mtm_http_request_completed(void *cls, struct MHD_Connection *c, void **request,
						   enum MHD_RequestTerminationCode code)
{
	const union MHD_ConnectionInfo *info = MHD_get_connection_info(c, MHD_CONNECTION_INFO_SOCKET_CONTEXT);
	Connection *connection = info ? info->socket_context : NULL;

	if (connection == NULL || connection->cut_off)
		return;
	connection->since_ms = mtm_http_clock_ms();
	dlist_delete(&connection->node);
	dlist_push_tail(&connections, &connection->node);
}
