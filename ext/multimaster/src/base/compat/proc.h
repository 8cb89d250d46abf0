/*-------------------------------------------------------------------------
 *
 * proc.h
 *		Processes and their transactions: fields that moved between PostgreSQL
 *		versions, and how a process is found.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_COMPAT_PROC_H
#define MTM_COMPAT_PROC_H

#include "catalog/namespace.h"
#include "storage/lock.h"
#include "storage/proc.h"
#include "storage/procarray.h"
#include "storage/sinvaladt.h"

/* mtm_temporary_proc(): who has the number of that temporary schema, perhaps in another
 * database; NULL: nobody */
#if PG_VERSION_NUM >= 170000
#define mtm_temporary_proc(nsp)	ProcNumberGetProc(GetTempNamespaceProcNumber(nsp))
#define mtm_proc_lxid(proc)		((proc)->vxid.lxid)
#define mtm_procno(proc)		((int) GetNumberFromPGProc(proc))
#define mtm_my_procno			((int) MyProcNumber)
#define mtm_lock_lxid(lock)		((lock)->vxid.localTransactionId)
#define mtm_vxid_proc(vxid)		ProcNumberGetProc((vxid).procNumber)
#define mtm_proc_signal_id(proc) GetNumberFromPGProc(proc)
#else
#define mtm_temporary_proc(nsp)	BackendIdGetProc(GetTempNamespaceBackendId(nsp))
#define mtm_proc_lxid(proc)		((proc)->lxid)
#define mtm_procno(proc)		((int) (proc)->pgprocno)
#define mtm_my_procno			((int) MyProc->pgprocno)
#define mtm_lock_lxid(lock)		((lock)->lxid)
#define mtm_vxid_proc(vxid)		BackendIdGetProc((vxid).backendId)
#define mtm_proc_signal_id(proc) ((proc)->backendId)
#endif

/* This process is not counted among the connections of its role and database */
static inline void
mtm_count_as_worker(void)
{
#if PG_VERSION_NUM >= 180000
	MyProc->isRegularBackend = false;
#else
	MyProc->isBackgroundWorker = true;
#endif
}

#endif							/* MTM_COMPAT_PROC_H */
