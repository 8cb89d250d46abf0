/*-------------------------------------------------------------------------
 *
 * host_list.h
 *		Expands libpq's host, hostaddr and port lists into single addresses.
 *
 * libpq's non-blocking API does not move on to the next address when a server
 * does not respond, so callers with a deadline try the addresses themselves.
 *
 * This code is also compiled into the mtm command and runs on the resolver
 * thread, so it may use only libc and libpq.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_HOST_LIST_H
#define MTM_HOST_LIST_H

#include <libpq-fe.h>
#include <stdbool.h>

/* more than that are not tried */
#define MTM_ADDRESSES_MAX	16

/* As libpq wants them; "": not given */
typedef struct MtmAddress
{
	char		host[256];
	char		hostaddr[64];
	char		port[16];
} MtmAddress;

typedef struct MtmAddresses
{
	int			n;
	MtmAddress	list[MTM_ADDRESSES_MAX];
	char		error[256];		/* why there are none */
} MtmAddresses;

/* The value of a connection option, or "" if it is not set or options is NULL */
extern const char *mtm_conninfo_value(const PQconninfoOption *options, const char *keyword);

/*
 * Lists the addresses in the order in which libpq would try them.  Names that
 * do not resolve are skipped; if no address remains, addresses->error says why.
 * Resolving can block.  If that is needed and "resolve" is false, the function
 * returns false and the list is incomplete.
 */
extern bool mtm_host_list_expand(const PQconninfoOption *options, bool resolve, MtmAddresses *addresses);

/*
 * Starts a connection to one address, with the remaining options unchanged.
 * "overrides" is a NULL-terminated list of keyword and value pairs that replace
 * options; an empty value unsets one.  Returns NULL if out of memory.
 */
extern PGconn *mtm_address_connect(const PQconninfoOption *options, const MtmAddress *address,
								   const char *const *overrides);

#endif							/* MTM_HOST_LIST_H */
