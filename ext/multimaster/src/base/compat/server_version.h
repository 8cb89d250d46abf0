/*-------------------------------------------------------------------------
 *
 * server_version.h
 *		The version of the running server.
 *
 * PG_VERSION_NUM is that of the build, which runs on every minor release.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_COMPAT_SERVER_VERSION_H
#define MTM_COMPAT_SERVER_VERSION_H

#include "utils/guc.h"

static inline int
mtm_server_version(void)
{
	return atoi(GetConfigOption("server_version_num", false, false));
}

/* 180006 is "18.6" */
static inline char *
mtm_server_version_text(int version)
{
	return psprintf("%d.%d", version / 10000, version % 10000);
}

#endif							/* MTM_COMPAT_SERVER_VERSION_H */
