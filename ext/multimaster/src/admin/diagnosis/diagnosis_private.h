/*-------------------------------------------------------------------------
 *
 * diagnosis_private.h
 *		What the rules share.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_DIAGNOSIS_PRIVATE_H
#define MTM_DIAGNOSIS_PRIVATE_H

#include "base/node/node.h"
#include "diagnosis.h"

typedef struct Findings
{
	MtmDiagnosis result;
	bool		logged_in;
	const char *target;			/* ends a remedy whose mtm command connects to a node */
	bool		local;			/* for the problems that are reported next */
	int			my_id;
	MtmMemberStatus members[MTM_MAX_NODES + 1]; /* this node's own entry is up to date */

	/* only in an asynchronous cluster */
	char	   *part_command[MTM_MAX_NODES + 1];
	uint64		journal_bytes;
} Findings;

/* Adds a problem unless the same one is there already.  The caller sets the remedies. */
extern MtmProblem *mtm_problem(Findings *f, const char *code, MtmSeverity severity, int node,
							   const char *format,...) pg_attribute_printf(5, 6);

extern void mtm_logins_init(void);
extern void mtm_logins_request(void);
extern void mtm_logins_check(void);
extern void mtm_diagnose_logins(Findings *f);
extern void mtm_diagnose_restart(Findings *f);
extern void mtm_diagnose_members(Findings *f);
extern void mtm_diagnose_wal(Findings *f);
extern void mtm_diagnose_standbys(Findings *f);
extern void mtm_diagnose_logical(Findings *f);
extern void mtm_diagnose_disks(Findings *f);
extern void mtm_diagnose_certificates(Findings *f);
extern void mtm_diagnose_decay(Findings *f);
extern void mtm_diagnose_minor_versions(Findings *f);
extern const char *mtm_damaged_pages_remedy(const Findings *f);

/* members.c */
extern bool mtm_runs_unattended(void);
extern char *mtm_rebuild_command(const Findings *f, const MtmMemberStatus *m);

/* resources.c */
typedef struct FileCopy
{
	char		path[MAXPGPATH];	/* empty if no file is wanted */
	char	   *text;			/* malloc'd; NULL if it could not be read */
} FileCopy;

#define MAX_COPY_SIZE	(512 * 1024)	/* twice a system's CA bundle */

extern void mtm_resources_init(void);
extern MtmResources mtm_resources(void);
extern void mtm_copy_file(FileCopy *file);

/* disks.c */
extern void mtm_disks_measure(MtmDisk *disks, Oid home);
extern void mtm_disks_assess(MtmDisk *disks, const MtmDisk *measured);

/* certificates.c.  Element 0 is what the server has loaded, and the others are for connections to members. */
typedef struct TlsFiles
{
	FileCopy	chain[MTM_MAX_NODES + 1];
	FileCopy	bundle[MTM_MAX_NODES + 1];
} TlsFiles;

extern void mtm_certificates_list(TlsFiles *files);
extern void mtm_certificates_assess(MtmCertificate *certificates, TlsFiles *files);

/* loaded_tls.c */
extern void mtm_loaded_tls_init(void);
extern bool mtm_loaded_tls(FileCopy *chain, FileCopy *bundle);

/* wal.c */
extern void mtm_backup_assess(MtmBackup *backup, const char *record);

#endif							/* MTM_DIAGNOSIS_PRIVATE_H */
