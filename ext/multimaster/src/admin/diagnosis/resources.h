/*-------------------------------------------------------------------------
 *
 * resources.h
 *		What this server can run out of: disk space, valid certificates and recent backups.
 *
 *-------------------------------------------------------------------------
 */
#ifndef MTM_RESOURCES_H
#define MTM_RESOURCES_H

#include "pgtime.h"

typedef enum MtmDiskUse
{
	MTM_DISK_DATA,
	MTM_DISK_WAL,
	MTM_DISK_LOG,
	MTM_DISK_JOURNAL,
	MTM_DISK_TABLESPACE,		/* the one that is shortest of space */
	MTM_DISK_USES
} MtmDiskUse;

typedef struct MtmDisk
{
	uint64		size;			/* without what is reserved for root; 0 if there is no such disk */
	uint64		free;
	uint64		inodes;			/* 0 if the file system has no limit */
	uint64		free_inodes;
	uint64		device;
	Oid			tablespace;
	bool		low;
	bool		full;			/* implies low */
} MtmDisk;

typedef enum MtmCertificateKind
{
	MTM_CERT_SERVER,
	MTM_CERT_CLIENT,
	MTM_CERT_AUTHORITY,
	MTM_CERT_KINDS
} MtmCertificateKind;

/* The one of its kind that expires first */
typedef struct MtmCertificate
{
	pg_time_t	expires;		/* 0 if there is none */
	bool		needs_reload;	/* the server does not notice a new file by itself */
	char		subject[128];
	char		file[MAXPGPATH];
} MtmCertificate;

typedef struct MtmBackup
{
	pg_time_t	expected_since; /* 0 if backups are not automatic */
	pg_time_t	finished;		/* the last success, or 0 */
	bool		running;
	bool		failed;			/* if also running: for too long */
	bool		damaged;		/* it has failed because of wrong page checksums */
	bool		overdue;
} MtmBackup;

typedef struct MtmResources
{
	MtmDisk		disk[MTM_DISK_USES];
	MtmCertificate certificate[MTM_CERT_KINDS];
	MtmBackup	backup;
	bool		unresponsive;	/* a file system hangs, so the above is out of date */
	int64		checksum_failures;	/* in the replicated databases and the shared catalogs */
} MtmResources;

/* For programs, and for people */
extern const char *const mtm_disk_uses[MTM_DISK_USES];
extern const char *const mtm_disk_titles[MTM_DISK_USES];
extern const char *const mtm_certificate_kinds[MTM_CERT_KINDS];

/* Has it expired, or will it within 30 days? */
extern bool mtm_certificate_is_due(const MtmCertificate *certificate);

/* Did the last reload reject the TLS files or settings?  A start would then fail. */
extern bool mtm_tls_reload_failed(void);

/* The HTTP worker calls this at least once a second.  It never waits for a file system. */
extern void mtm_resources_poll(void);

#endif							/* MTM_RESOURCES_H */
