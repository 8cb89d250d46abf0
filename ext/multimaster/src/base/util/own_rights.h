/*-------------------------------------------------------------------------
 *
 * own_rights.h
 *		Reading and writing multimaster's own tables in a user's session.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_OWN_RIGHTS_H
#define MTM_OWN_RIGHTS_H

#include "postgres.h"

typedef struct MtmOwnRights
{
	Oid			user;
	int			sec_context;
	int			guc_level;
} MtmOwnRights;

/*
 * From here on as superuser, and with nothing in the search_path that a user may
 * have made: an operator of his would run as superuser, too.  An error takes
 * both back as well.
 */
extern void mtm_own_rights_begin(MtmOwnRights *saved);
extern void mtm_own_rights_end(const MtmOwnRights *saved);

#endif							/* MTM_OWN_RIGHTS_H */
