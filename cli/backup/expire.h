/*-------------------------------------------------------------------------
 *
 * expire.h
 *		Expiry of the stanzas of former nodes and clusters.
 *
 *-------------------------------------------------------------------------
 */
#ifndef EXPIRE_H
#define EXPIRE_H

#include <libpq-fe.h>

#include "../base/command.h"

/*
 * "conn" leads to an online node with that stanza and those ancestors.  "inv" is the command line of
 * "mtm backup expire", or NULL to delete without asking.
 */
extern enum mtm_exit expire_stanzas(const struct invocation *inv, PGconn *conn, const char *stanza, const char *ancestors);

#endif							/* EXPIRE_H */
