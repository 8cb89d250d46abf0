/*-------------------------------------------------------------------------
 *
 * renewal.c
 *		Turns the survivors of a cluster that has permanently lost its majority into a new cluster.
 *
 * The code calls this a "renewal"; mtm.force_quorum() requests it.  The survivor with the longest log
 * has every entry that any survivor has applied or seen acknowledged.  (This is Raft's election rule,
 * applied to fewer voters.) That node keeps its log and becomes the only member of a cluster with a new
 * ID.  Messages from lost nodes carry the old ID and are ignored, and no vote of the old cluster counts
 * in the new one.
 *
 * N1. Every entry in that log counts as committed, because the lost nodes may have acknowledged it.
 * N2. A backend writes the request to a file and terminates the consensus worker.  The restarted worker
 *     executes the request before it opens the log, and repeats that if the server crashes in the
 *     meantime.
 * N3. The node file determines which cluster the node belongs to.  It is written only when the new log
 *     is complete and durable, and the old log is removed only after that.  The other survivors build no
 *     new log: they write the node file, and then remove their old log.
 * N4. A lost node that returns connects to its former peers.  They recognize the old cluster ID, and
 *     tell it that it was left out.  It records that in its node file and no longer takes part in
 *     consensus, so that several lost nodes cannot form a majority again.  A node that is online ignores
 *     this message, so that forcing a quorum by mistake does not stop a cluster that still works.
 *
 */
#include "postgres.h"

#include <signal.h>
#include <unistd.h>

#include "miscadmin.h"
#include "storage/fd.h"
#include "storage/ipc.h"
#include "storage/proc.h"
#include "utils/builtins.h"

#include "consensus/raft_log/log.h"
#include "renewal.h"

#define RENEWAL_FILE	MTM_DIRECTORY "/renewal"
/* Lists the IDs of the clusters that this one has replaced */
#define FORMER_FILE		MTM_DIRECTORY "/former"
#define NEW_LOG			MTM_DIRECTORY "/log.next"
#define FILE_VERSION	"1"

#define BATCH_ENTRIES	256
#define BATCH_BYTES		(1024 * 1024)
#define SYNC_BYTES		(16 * 1024 * 1024)

/* ---- requesting a renewal, in a backend ---- */

void
mtm_renewal_ask(const MtmRenewal *r)
{
	char	   *hex = palloc(r->config_len * 2 + 1);
	int			procno;

	hex[hex_encode(r->config, r->config_len, hex)] = '\0';
	mtm_write_text_file(RENEWAL_FILE,
						psprintf("version = " FILE_VERSION "\ncluster = %s\nformer = %s\nfollow = %d\n"
								 "base_index = " UINT64_FORMAT "\nbase_term = " UINT64_FORMAT "\nmembers = %s\n",
								 r->cluster, r->former, r->follow, r->base_index, r->base_term, hex));
	procno = mtm_shared->worker_procno;
	if (procno != MTM_NO_PROC && ProcGlobal->allProcs[procno].pid != 0)
		(void) kill(ProcGlobal->allProcs[procno].pid, SIGTERM);
}

bool
mtm_renewal_pending(void)
{
	return access(RENEWAL_FILE, F_OK) == 0;
}

/* ---- executing the request, in the consensus worker ---- */

static void
remove_request(void)
{
	if (mtm_renewal_pending())
		durable_unlink(RENEWAL_FILE, ERROR);
}

static void
remove_log(const char *path)
{
	if (access(path, F_OK) == 0 && !rmtree(path, true))
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not remove directory \"%s\"", path)));
}

/* Parses the request file into *r.  Returns false if it is damaged or has an unknown version. */
static bool
parse_request(const char *text, MtmRenewal *r)
{
	const char *version = mtm_find_text_value(text, "version");
	const char *follow = mtm_find_text_value(text, "follow");
	const char *index = mtm_find_text_value(text, "base_index");
	const char *term = mtm_find_text_value(text, "base_term");
	const char *hex = mtm_find_text_value(text, "members");
	MtmMember	members[MTM_MAX_NODES];
	char	   *config;

	r->cluster = mtm_find_text_value(text, "cluster");
	r->former = mtm_find_text_value(text, "former");
	if (version == NULL || strcmp(version, FILE_VERSION) != 0 || r->cluster == NULL || r->former == NULL ||
		follow == NULL || index == NULL || term == NULL || hex == NULL)
		return false;
	r->follow = strcmp(follow, "1") == 0;
	r->base_index = strtoull(index, NULL, 10);
	r->base_term = strtoull(term, NULL, 10);
	r->config_len = strlen(hex) / 2;
	config = palloc(r->config_len + 1);
	r->config = config;
	return hex_decode(hex, r->config_len * 2, config) == r->config_len &&
		mtm_config_parse(config, r->config_len, members) > 0;
}

static void
remember_former(const char *cluster)
{
	char	   *text = mtm_read_text_file(FORMER_FILE);
	const char *known = text ? mtm_find_text_value(text, "clusters") : NULL;

	if (known != NULL && strstr(known, cluster) != NULL)
		return;
	mtm_write_text_file(FORMER_FILE, psprintf("version = " FILE_VERSION "\nclusters = %s%s%s\n",
											  known ? known : "", known ? " " : "", cluster));
}

/* Copies all entries from one log to another.  Returns an error message, or NULL on success. */
static const char *
copy_entries(struct log_store *from, struct log_store *to)
{
	static struct raft_entry entries[BATCH_ENTRIES];
	uint64		unsynced = 0;

	for (uint64 next = log_first(from); next <= log_last(from);)
	{
		unsigned	n;

		if (log_read_many(from, next, log_last(from), BATCH_BYTES, entries, BATCH_ENTRIES, &n) != LOG_OK)
			return log_last_error(from)->message;
		if (log_append(to, next, entries, n) != LOG_OK)
			return log_last_error(to)->message;
		next += n;
		for (unsigned i = 0; i < n; i++)
			unsynced += entries[i].len;
		if (unsynced >= SYNC_BYTES)
		{
			if (log_sync(to) != LOG_OK)
				return log_last_error(to)->message;
			unsynced = 0;
		}
		CHECK_FOR_INTERRUPTS();
	}
	return NULL;
}

/*
 * Appends the new cluster's configuration as the last entry, in a term higher than any that this node
 * has seen.  Returns an error message, or NULL on success.
 */
static const char *
end_with_members(struct log_store *from, struct log_store *to, const MtmRenewal *r)
{
	struct raft_entry entry = {.type = RAFT_ENTRY_CONFIG,.data = r->config,.len = r->config_len};
	uint64_t	term;
	uint8_t		vote;

	log_load_vote(from, &term, &vote);
	entry.term = Max(term, log_term(from, log_last(from))) + 1;
	if (log_append(to, log_last(from) + 1, &entry, 1) != LOG_OK || log_sync(to) != LOG_OK ||
		log_save_vote(to, entry.term, 0) != LOG_OK)
		return log_last_error(to)->message;
	return NULL;
}

/*
 * Builds NEW_LOG, a copy of the log under the new cluster ID, and stores its starting point in *node.
 * Returns an error message, or NULL on success.
 */
static const char *
make_log(MtmNodeConfig *node, const MtmRenewal *r)
{
	struct log_options old = {.cluster = node->cluster,.must_exist = node->has_files};
	struct log_options new = {.cluster = mtm_uuid_low64(r->cluster)};
	struct log_error error;
	struct log_store *from;
	struct log_store *to = NULL;
	const char *why = NULL;
	const void *config;
	uint32		len;
	uint64_t	config_index;

	remove_log(NEW_LOG);
	from = log_open(MTM_LOG_DIRECTORY, &old, node->base_index, node->base_term, node->config, node->config_len, &error);
	if (from == NULL)
		return pstrdup(error.message);
	node->base_index = log_first(from) - 1;
	node->base_term = log_term(from, node->base_index);
	if (!log_config_at(from, node->base_index, &config, &len, &config_index))
		why = "the Raft log does not contain the list of members";
	else
	{
		node->config = memcpy(palloc(len), config, len);
		node->config_len = len;
		to = log_open(NEW_LOG, &new, node->base_index, node->base_term, node->config, node->config_len, &error);
		if (to == NULL)
			why = error.message;
	}
	if (why == NULL)
		why = copy_entries(from, to);
	if (why == NULL)
		why = end_with_members(from, to, r);
	if (why != NULL)
		why = pstrdup(why);
	log_close(to);
	log_close(from);
	return why;
}

/* Switches the node to the new cluster, in the crash-safe order of N3.  Returns an error message, or NULL. */
static const char *
renew(MtmNodeConfig *node, const MtmRenewal *r)
{
	if (strcmp(node->cluster_uuid, r->cluster) != 0)
	{
		const char *why = r->follow ? NULL : make_log(node, r);

		if (why != NULL)
			return why;
		/* This is harmless if we crash before the node file is written. */
		remember_former(r->former);
		strlcpy(node->cluster_uuid, r->cluster, sizeof(node->cluster_uuid));
		node->cluster = mtm_uuid_low64(r->cluster);
		if (r->follow)
		{
			node->joining = true;
			node->has_files = false;
			node->ended[0] = '\0';	/* N4: it may already have been told that it was left out */
			node->base_index = r->base_index;
			node->base_term = r->base_term;
			node->config = unconstify(void *, r->config);
			node->config_len = r->config_len;
		}
		mtm_node_file_save(node);
	}
	if (r->follow)
		remove_log(MTM_LOG_DIRECTORY);
	else if (access(NEW_LOG, F_OK) == 0)
	{
		remove_log(MTM_LOG_DIRECTORY);
		if (rename(NEW_LOG, MTM_LOG_DIRECTORY) != 0)
			ereport(ERROR,
					(errcode_for_file_access(),
					 errmsg("could not rename \"%s\" to \"%s\": %m", NEW_LOG, MTM_LOG_DIRECTORY)));
		fsync_fname(MTM_DIRECTORY, true);
	}
	return NULL;
}

void
mtm_renewal_carry_out(MtmNodeConfig *node)
{
	char	   *text = mtm_read_text_file(RENEWAL_FILE);
	const char *why = "file \"" RENEWAL_FILE "\" is damaged, or of a later release";
	MtmRenewal	r;

	if (text == NULL)
		return;
	if (parse_request(text, &r))
		why = (node->joining && !r.follow) ||
			(strcmp(node->cluster_uuid, r.former) != 0 && strcmp(node->cluster_uuid, r.cluster) != 0) ?
			"this node is in another cluster by now" : renew(node, &r);
	remove_request();
	if (why == NULL)
	{
		LWLockAcquire(mtm_shared->status_lock, LW_EXCLUSIVE);
		mtm_shared->reason[0] = '\0';
		mtm_shared->cause = MTM_CAUSE_NONE;
		LWLockRelease(mtm_shared->status_lock);
		ereport(LOG,
				(errmsg("this node continues in cluster %s, which replaces %s", r.cluster, r.former)));
	}
	else
	{
		remove_log(NEW_LOG);
		ereport(LOG,
				(errmsg("this node cannot continue in a new cluster: %s", why)));
		/* Discard the changes that renew() made to *node. */
		(void) mtm_node_file_load(node);
	}
}

/* ---- lost nodes that return ---- */

bool
mtm_renewal_is_former(uint64 cluster)
{
	char	   *text = mtm_read_text_file(FORMER_FILE);
	const char *known = text ? mtm_find_text_value(text, "clusters") : NULL;

	for (; known != NULL && *known != '\0'; known += strspn(known, " "))
	{
		size_t		len = strcspn(known, " ");

		if (mtm_uuid_low64(pnstrdup(known, len)) == cluster)
			return true;
		known += len;
	}
	return false;
}

void
mtm_renewal_told(int by, MtmCause cause, const char *why)
{
	MtmNodeConfig config;

	if (mtm_shared->node_state == ORDER_NODE_ONLINE || !mtm_node_file_load(&config))
		return;
	snprintf(config.ended, sizeof(config.ended),
			 "node %d says that the cluster goes on without this node, which %s", by,
			 cause == MTM_CAUSE_REPLACED ? MTM_REPLACED_PHRASE "; stop this one permanently" :
			 "was given up as lost; rebuild needed");
	config.ended_cause = cause == MTM_CAUSE_REPLACED ? cause : MTM_CAUSE_REBUILD;
	mtm_node_file_save(&config);
	ereport(LOG,
			(errmsg("this node no longer participates in the cluster: %s", config.ended),
			 errdetail("%s", why)));
	/* Restart the worker.  The new one finds the reason in the node file, and stays out of consensus. */
	proc_exit(1);
}
