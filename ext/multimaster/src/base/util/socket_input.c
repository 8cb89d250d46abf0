/*-------------------------------------------------------------------------
 *
 * socket_input.c
 *		Tells whether a socket has delivered new input since a certain moment.
 *
 * PostgreSQL does not tell when it refills its receive buffer, so we ask the kernel.  This is a file of
 * its own because <linux/tcp.h> conflicts with the <netinet/tcp.h> in the server's headers.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <limits.h>
#include <linux/tcp.h>
#include <netinet/in.h>
#include <sys/socket.h>

#include "socket_input.h"

static uint64
tcp_mark(pgsocket sock)
{
	struct tcp_info info = {0};
	socklen_t	len = sizeof(info);

	return getsockopt(sock, IPPROTO_TCP, TCP_INFO, &info, &len) == 0 ? info.tcpi_bytes_received : 0;
}

/* A Unix socket has no counter, but each read lowers its peek offset (socket(7)).  PostgreSQL never peeks. */
static uint64
unix_mark(pgsocket sock)
{
	static uint64 refills = 0;
	int			offset;
	socklen_t	len = sizeof(offset);

	if (getsockopt(sock, SOL_SOCKET, SO_PEEK_OFF, &offset, &len) != 0)
		return 0;
	if (offset <= 0)
	{
		offset = INT_MAX;
		if (setsockopt(sock, SOL_SOCKET, SO_PEEK_OFF, &offset, sizeof(offset)) != 0)
			return 0;
		refills++;
	}
	return refills << 32 | (uint64) offset;
}

uint64
mtm_socket_input_mark(pgsocket sock, bool is_unix)
{
	return is_unix ? unix_mark(sock) : tcp_mark(sock);
}
