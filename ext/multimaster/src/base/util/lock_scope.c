/*-------------------------------------------------------------------------
 *
 * lock_scope.c
 *		Releasing locks that were taken only to look at something.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "utils/resowner.h"

#include "lock_scope.h"

void
mtm_lock_scope_begin(void)
{
	CurrentResourceOwner = ResourceOwnerCreate(CurrentResourceOwner, "multimaster lock scope");
}

void
mtm_lock_scope_end(void)
{
	ResourceOwner owner = CurrentResourceOwner;

	/* with isCommit, the locks would be passed on to the parent */
	ResourceOwnerRelease(owner, RESOURCE_RELEASE_BEFORE_LOCKS, true, false);
	ResourceOwnerRelease(owner, RESOURCE_RELEASE_LOCKS, false, false);
	ResourceOwnerRelease(owner, RESOURCE_RELEASE_AFTER_LOCKS, true, false);
	CurrentResourceOwner = ResourceOwnerGetParent(owner);
	ResourceOwnerDelete(owner);
}
