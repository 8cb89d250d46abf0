/*-------------------------------------------------------------------------
 *
 * member_role.h
 *		Which roles may act as a member of the cluster.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_MEMBER_ROLE_H
#define MTM_MEMBER_ROLE_H

#include "libpq/libpq-be.h"

/* Is this a session of another node or of the command mtm, by its name and by its role?  Works during authentication. */
extern bool mtm_is_member_login(const Port *port);

/* May the current user call the functions that are meant for other nodes? */
extern bool mtm_acts_as_member(void);
/* Raises an error if not */
extern void mtm_require_member(void);
/* The same for a caller that replicates in the name of that member, which is asked if the role is unknown here */
extern void mtm_require_member_link(int member);

/* The role that this server logs in with, also if the string leaves it to libpq */
extern char *mtm_conninfo_user(const char *conninfo);
/* A connection string as nodes() shows it: without secrets, and to other nodes always with the user name */
extern char *mtm_conninfo_shown(const char *conninfo);

/* In the postmaster, once */
extern void mtm_member_role_init(void);

#endif							/* MTM_MEMBER_ROLE_H */
