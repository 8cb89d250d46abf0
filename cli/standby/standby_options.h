/*-------------------------------------------------------------------------
 *
 * standby_options.h
 *		The options that mtm standby create and rejoin share.
 *
 *-------------------------------------------------------------------------
 */
#ifndef STANDBY_OPTIONS_H
#define STANDBY_OPTIONS_H

#include "standby.h"

/* Of role, slot and application, without --name */
extern const char *standby_default_name(const char *dir);
/* Rejects malformed values without looking at any file; sets *timeout_s and s->max_rate_kb */
extern enum mtm_exit standby_check_options(const struct invocation *inv, struct standby *s, int *timeout_s);
/* Checks the options and puts those given into s, over what it holds */
extern enum mtm_exit standby_options(const struct invocation *inv, struct standby *s, int *timeout_s);
/* What only the primary can tell: its port as default, the address, a free port */
extern enum mtm_exit standby_settle(const struct invocation *inv, struct standby *s, const struct primary *p);
/* A list of the primary's listen addresses, with this machine's in place of those that it does not have */
extern const char *standby_own_addresses(const struct standby *s, const struct primary *p, const char *list);

#endif							/* STANDBY_OPTIONS_H */
