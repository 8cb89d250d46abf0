/*-------------------------------------------------------------------------
 *
 * record.c
 *		The record of what manual and background comparisons have found.
 *
 * It is not a replicated table, because results must be recorded from read-only
 * transactions and on nodes that cannot write, and must be readable without a database
 * connection.  Each node has a copy in shared memory and in a file.  It sends the whole
 * copy to the other nodes, which merge it into theirs.
 *
 * R1. A finding is resolved only by a comparison that started after it was found, and
 *	   found its subject equal on all nodes.  "Not compared" resolves nothing.
 * R2. Copies can be merged in any order, and repeatedly.  The later finding about a
 *	   subject wins.  A resolved finding is kept, so that an old copy cannot reopen it.
 * R3. An equal full comparison removes all earlier findings, including those of tables
 *	   that were since dropped or renamed.  It says nothing about indexes.
 * R4. "Later" is decided by a hybrid logical clock, so that a system clock that is set
 *	   back cannot hide a new finding.
 * R5. A subject belongs to a database, and its findings end when that is dropped.  A full
 *	   comparison is one of all databases.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "utils/builtins.h"
#include "utils/timestamp.h"

#include "coordinator.h"
#include "record_private.h"

#define AREA_NAME	"multimaster comparisons"
#define MAX_TABLES	(MTM_MAX_FINDINGS - 3)

typedef struct SharedRecord
{
	LWLock	   *lock;			/* protects the fields below; never held during I/O */
	LWLock	   *change_lock;	/* serializes changes, including the write of the file */
	uint64		version;		/* counts the results recorded on this node */
	uint64		sent[MTM_MAX_NODES + 1];	/* the version that each node has; 0: unknown */
	MtmRecord	record;
} SharedRecord;

static SharedRecord *shared;

static void
init_area(void *memory)
{
	shared = memory;
	shared->lock = &GetNamedLWLockTranche(AREA_NAME)[0].lock;
	shared->change_lock = &GetNamedLWLockTranche(AREA_NAME)[1].lock;
	shared->version = 1;
	mtm_record_load(&shared->record);
}

void
mtm_record_init(void)
{
	mtm_shared_locks_add(AREA_NAME, 2);
	mtm_shared_area_add(AREA_NAME, sizeof(SharedRecord), 0, init_area);
}

/* What was recorded while this server belonged to another cluster does not count */
void
mtm_record_read(MtmRecord *record)
{
	uint64		cluster = mtm_my_id() != 0 ? mtm_cluster_id() : 0;

	memset(record, 0, offsetof(MtmRecord, findings));
	record->cluster = cluster;
	LWLockAcquire(shared->lock, LW_SHARED);
	if (shared->record.cluster == cluster)
		memcpy(record, &shared->record, offsetof(MtmRecord, findings) + shared->record.n_findings * sizeof(MtmFinding));
	LWLockRelease(shared->lock);

	/* R5 */
	for (int i = record->n_findings - 1; i >= 0; i--)
	{
		if (!OidIsValid(mtm_db_oid(record->findings[i].database)))
			record->findings[i] = record->findings[--record->n_findings];
	}
}

static MtmFinding *
find_subject(MtmRecord *record, MtmDatabaseId database, const char *subject)
{
	for (int i = 0; i < record->n_findings; i++)
	{
		if (record->findings[i].database == database && strcmp(record->findings[i].subject, subject) == 0)
			return &record->findings[i];
	}
	return NULL;
}

bool
mtm_record_is_unresolved(const char *subject)
{
	MtmRecord	record;
	const MtmFinding *finding;

	mtm_record_read(&record);
	finding = find_subject(&record, mtm_db_id(), subject);
	if (finding == NULL)
		finding = find_subject(&record, MTM_DB_HOME, MTM_SUBJECT_OVERFLOW);
	return finding != NULL && !finding->resolved;
}

/* R4 */
static MtmMoment
moment_after(const MtmRecord *record)
{
	MtmMoment	now = {.time = GetCurrentTimestamp()};

	now.order = Max(now.time, Max(record->checked.order, record->equal.order) + 1);
	for (int i = 0; i < record->n_findings; i++)
		now.order = Max(now.order, record->findings[i].found.order + 1);
	return now;
}

TimestampTz
mtm_record_clock(void)
{
	MtmRecord	record;

	mtm_record_read(&record);
	return moment_after(&record).order;
}

static bool
has_reserved_entry(const MtmFinding *finding)
{
	return finding->database == MTM_DB_HOME &&
		(strcmp(finding->subject, MTM_SUBJECT_DEFINITIONS) == 0 ||
		 strcmp(finding->subject, MTM_SUBJECT_INDEXES) == 0 ||
		 strcmp(finding->subject, MTM_SUBJECT_OVERFLOW) == 0);
}

/* R2, R3 */
static void
merge_finding(MtmRecord *record, const MtmFinding *finding)
{
	MtmFinding *known = find_subject(record, finding->database, finding->subject);
	int			n_tables = 0;

	if (finding->found.order < record->equal.order && strcmp(finding->subject, MTM_SUBJECT_INDEXES) != 0)
		return;
	if (known != NULL)
	{
		if (finding->found.order > known->found.order)
			*known = *finding;
		else if (finding->found.order == known->found.order)
			known->resolved |= finding->resolved;
		return;
	}

	for (int i = 0; i < record->n_findings; i++)
		n_tables += !has_reserved_entry(&record->findings[i]);
	if (n_tables < MAX_TABLES || has_reserved_entry(finding))
	{
		Assert(record->n_findings < MTM_MAX_FINDINGS);
		record->findings[record->n_findings++] = *finding;
	}
	else if (!finding->resolved)
	{
		MtmFinding	overflow = {.subject = MTM_SUBJECT_OVERFLOW, .found = finding->found};

		merge_finding(record, &overflow);
	}
}

/* Every change is a merge.  is_own: the news is a result of this node, which has to send it. */
static void
merge(const MtmRecord *news, bool is_own)
{
	MtmRecord  *old = palloc(sizeof(MtmRecord));
	MtmRecord  *merged = palloc0(sizeof(MtmRecord));

	LWLockAcquire(shared->change_lock, LW_EXCLUSIVE);
	mtm_record_read(old);
	merged->cluster = old->cluster;
	merged->equal = news->equal.order > old->equal.order ? news->equal : old->equal;
	merged->checked = news->checked.order > old->checked.order ? news->checked : old->checked;
	for (int i = 0; i < old->n_findings; i++)
		merge_finding(merged, &old->findings[i]);
	for (int i = 0; i < news->n_findings; i++)
		merge_finding(merged, &news->findings[i]);

	LWLockAcquire(shared->lock, LW_EXCLUSIVE);
	shared->record = *merged;
	shared->version += is_own;
	LWLockRelease(shared->lock);

	mtm_record_save(merged);
	LWLockRelease(shared->change_lock);
	pfree(old);
	pfree(merged);
}

void
mtm_record_merge(const MtmRecord *other)
{
	merge(other, false);
}

void
mtm_record_result(TimestampTz started, const char *subject, MtmVerdict verdict,
				  MtmNodeSet odd_nodes, int64 differences)
{
	MtmRecord	record;
	MtmFinding *known;

	Assert(strlen(subject) < MTM_SUBJECT_SIZE);
	mtm_record_read(&record);
	known = find_subject(&record, mtm_db_id(), subject);
	if (verdict == MTM_VERDICT_DIFFERS)
	{
		MtmFinding	finding = {.database = mtm_db_id(), .found = moment_after(&record), .odd_nodes = odd_nodes, .differences = differences};

		strlcpy(finding.subject, subject, sizeof(finding.subject));
		merge_finding(&record, &finding);
	}
	else if (verdict == MTM_VERDICT_SAME && known != NULL && !known->resolved && known->found.order < started)
		known->resolved = true; /* R1 */
	else
		return;
	merge(&record, true);
}

/* The overflow can stand for tables of any database */
void
mtm_record_database_equal(TimestampTz started)
{
	MtmRecord	record;
	bool		changed = false;

	mtm_record_read(&record);
	for (MtmFinding *finding = record.findings; finding < record.findings + record.n_findings; finding++)
	{
		if (finding->database == mtm_db_id() && !finding->resolved && finding->found.order < started &&
			strcmp(finding->subject, MTM_SUBJECT_INDEXES) != 0 && strcmp(finding->subject, MTM_SUBJECT_OVERFLOW) != 0)
			changed = finding->resolved = true;
	}
	if (changed)
		merge(&record, true);
}

void
mtm_record_full_result(TimestampTz started, bool equal)
{
	MtmRecord	record;

	mtm_record_read(&record);
	record.checked = moment_after(&record);
	if (equal)
		record.equal = (MtmMoment) {.order = started, .time = Min(started, record.checked.time)};
	merge(&record, true);
}

MtmNodeSet
mtm_record_recipients(void)
{
	MtmMemberStatus members[MTM_MAX_NODES + 1];
	MtmRecord	record;
	MtmNodeSet	nodes = 0;

	mtm_record_read(&record);
	if (record.checked.order == 0 && record.n_findings == 0)
		return 0;
	mtm_members_copy(members);
	if (!mtm_is_data_node(&members[mtm_my_id()]))
		return 0;

	LWLockAcquire(shared->lock, LW_EXCLUSIVE);
	for (int id = 1; id <= MTM_MAX_NODES; id++)
	{
		/* a node that is down misses the results of others too, and might be rebuilt */
		if (!mtm_is_data_node(&members[id]) || !members[id].connected)
			shared->sent[id] = 0;
		else if (id != mtm_my_id() && shared->sent[id] < shared->version)
			nodes |= MTM_NODE_BIT(id);
	}
	LWLockRelease(shared->lock);
	return nodes;
}

/* A node that cannot be reached remains a recipient, and the background worker retries */
void
mtm_record_publish(void)
{
	MtmNodeSet	nodes = mtm_record_recipients();
	MtmVerifyOptions options = {0};
	MtmVerify  *verify;
	MtmRecord	record;
	uint64		version;
	char	   *query;

	if (nodes == 0)
		return;
	LWLockAcquire(shared->lock, LW_SHARED);
	version = shared->version;
	LWLockRelease(shared->lock);
	mtm_record_read(&record);
	query = psprintf("SELECT mtm.merge_comparisons(%s)", quote_literal_cstr(mtm_record_encode(&record)));

	verify = mtm_verify_begin(&options);
	mtm_foreach_node(id, nodes & verify->members)
	{
		/* a lagging node might not have the current database yet */
		verify->sessions[id].database = InvalidOid;
		if (!mtm_session_connect(verify, &verify->sessions[id]) ||
			!mtm_session_run(verify, &verify->sessions[id], query))
			continue;
		LWLockAcquire(shared->lock, LW_EXCLUSIVE);
		shared->sent[id] = Max(shared->sent[id], version);
		LWLockRelease(shared->lock);
	}
	mtm_verify_end(verify);
}
