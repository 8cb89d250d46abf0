/*-------------------------------------------------------------------------
 *
 * node_file.c
 *		The files that tell a server that it is a node, and of what.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "access/xlog.h"
#include "libpq-fe.h"
#include "miscadmin.h"
#include "storage/fd.h"
#include "utils/builtins.h"

#include "identity.h"

/* An asynchronous cluster's, and that of a node that was given up, is of version 2: an
 * earlier release would take part in what is not its cluster */
#define FILE_VERSION	2
#define REFEREE_BIT		0x8000	/* in the length of a conninfo */

char *
mtm_read_text_file(const char *path)
{
	FILE	   *f = AllocateFile(path, "r");
	StringInfoData buf;
	char		chunk[1024];
	size_t		n;

	if (f == NULL)
	{
		if (errno == ENOENT)
			return NULL;
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not open file \"%s\": %m", path)));
	}
	initStringInfo(&buf);
	while ((n = fread(chunk, 1, sizeof(chunk), f)) > 0)
		appendBinaryStringInfo(&buf, chunk, n);
	if (ferror(f))
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not read file \"%s\": %m", path)));
	FreeFile(f);
	return buf.data;
}

bool
mtm_write_file(const char *path, const void *data, size_t len, int elevel)
{
	char		temp[MAXPGPATH];
	int			fd;
	int			error = 0;

	snprintf(temp, sizeof(temp), "%s.new", path);
	fd = OpenTransientFilePerm(temp, O_WRONLY | O_CREAT | O_TRUNC | PG_BINARY, 0600);
	if (fd < 0)
	{
		ereport(elevel,
				(errcode_for_file_access(),
				 errmsg("could not create file \"%s\": %m", temp)));
		return false;
	}
	errno = 0;
	if (write(fd, data, len) != (ssize_t) len || pg_fsync(fd) != 0)
		error = errno != 0 ? errno : ENOSPC;
	if (CloseTransientFile(fd) != 0 && error == 0)
		error = errno;
	if (error == 0)
		return durable_rename(temp, path, elevel) == 0;
	errno = error;
	ereport(elevel,
			(errcode_for_file_access(),
			 errmsg("could not write file \"%s\": %m", temp)));
	return false;
}

void
mtm_write_text_file(const char *path, const char *text)
{
	(void) mtm_write_file(path, text, strlen(text), ERROR);
}

const char *
mtm_find_text_value(const char *text, const char *key)
{
	size_t		key_len = strlen(key);
	const char *line = text;

	while (line && *line)
	{
		if (strncmp(line, key, key_len) == 0 && strncmp(line + key_len, " = ", 3) == 0)
		{
			const char *start = line + key_len + 3;
			const char *end = strchr(start, '\n');

			return end ? pnstrdup(start, end - start) : pstrdup(start);
		}
		line = strchr(line, '\n');
		if (line)
			line++;
	}
	return NULL;
}

static const char *
find_value(const char *path, const char *text, const char *key)
{
	const char *value = mtm_find_text_value(text, key);

	if (value == NULL)
		ereport(ERROR,
				(errcode(ERRCODE_DATA_CORRUPTED),
				 errmsg("file \"%s\" has no value for \"%s\"", path, key),
				 errhint("Restore the file from a backup of the data directory, or rebuild this node.")));
	return value;
}

bool
mtm_node_file_load_from(const char *path, MtmNodeConfig *config)
{
	char	   *text = mtm_read_text_file(path);
	const char *hex;
	const char *value;
	int			version;

	if (text == NULL)
		return false;
	version = atoi(find_value(path, text, "version"));
	if (version > FILE_VERSION)
		ereport(ERROR,
				(errcode(ERRCODE_CONFIG_FILE_ERROR),
				 errmsg("file \"%s\" was written by version %d of the node file, this build reads up to %d",
						path, version, FILE_VERSION),
				 errhint("Install the release of multimaster that this node had before.")));
	memset(config, 0, sizeof(*config));
	strlcpy(config->cluster_uuid, find_value(path, text, "cluster"), sizeof(config->cluster_uuid));
	config->cluster = mtm_uuid_low64(config->cluster_uuid);
	config->node_id = atoi(find_value(path, text, "node_id"));
	strlcpy(config->database, find_value(path, text, "database"), NAMEDATALEN);
	config->database_oid = (Oid) strtoul(find_value(path, text, "database_oid"), NULL, 10);
	config->origin = (RepOriginId) atoi(find_value(path, text, "origin"));
	/* not there: the log of this cluster's first members begins at its beginning */
	value = mtm_find_text_value(text, "base_index");
	config->base_index = value ? strtoull(value, NULL, 10) : 0;
	value = mtm_find_text_value(text, "base_term");
	config->base_term = value ? strtoull(value, NULL, 10) : 0;
	config->joining = mtm_find_text_value(text, "joining") != NULL;
	config->has_files = mtm_find_text_value(text, "has_files") != NULL;
	config->lost_position = mtm_find_text_value(text, "lost_position") != NULL;
	value = mtm_find_text_value(text, "mode");
	config->eventual = value != NULL && strcmp(value, "eventual") == 0;
	value = mtm_find_text_value(text, "ended");
	strlcpy(config->ended, value ? value : "", sizeof(config->ended));
	config->ended_cause = mtm_cause_of_reason(mtm_find_text_value(text, "cause"), config->ended);
	hex = find_value(path, text, "members");
	config->config_len = strlen(hex) / 2;
	config->config = palloc(config->config_len + 1);
	if (version < 1 || config->node_id < 1 || config->node_id > MTM_MAX_NODES ||
		config->config_len == 0 ||
		hex_decode(hex, config->config_len * 2, config->config) != config->config_len)
		ereport(ERROR,
				(errcode(ERRCODE_DATA_CORRUPTED),
				 errmsg("file \"%s\" is damaged", path),
				 errhint("Restore the file from a backup of the data directory, or rebuild this node.")));
	return true;
}

/* A file that an error hides counts as present */
static bool
may_exist(const char *path)
{
	struct stat st;

	return stat(path, &st) == 0 || errno != ENOENT;
}

bool
mtm_node_file_is_lost(void)
{
	return !may_exist(MTM_NODE_FILE) && !may_exist(MTM_COPIED_FILE) && may_exist(MTM_MARK_FILE);
}

bool
mtm_node_file_exists(void)
{
	return may_exist(MTM_NODE_FILE) || mtm_node_file_is_lost();
}

void
mtm_node_mark_database(const MtmNodeConfig *config)
{
	const char *text = mtm_read_text_file(MTM_NODE_FILE);
	const char *mark = mtm_read_text_file(MTM_MARK_FILE);
	const char *id = mtm_find_text_value(mark, "node_id");

	/* a node that is joining has the mark of its source */
	if (id != NULL && atoi(id) != config->node_id && !config->joining)
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("directory \"%s\" belongs to node %d, but the database to node %d", MTM_DIRECTORY, config->node_id, atoi(id)),
				 errhint("Mount this node's own disk there, or rebuild the node.")));
	if (text != NULL && (mark == NULL || strcmp(mark, text) != 0))
		mtm_write_text_file(MTM_MARK_FILE, text);
}

void
mtm_node_unmark_database(void)
{
	if (may_exist(MTM_MARK_FILE))
		durable_unlink(MTM_MARK_FILE, ERROR);
}

bool
mtm_node_file_load(MtmNodeConfig *config)
{
	return mtm_node_file_load_from(MTM_NODE_FILE, config);
}

void
mtm_node_file_save(const MtmNodeConfig *config)
{
	StringInfoData text;
	char	   *hex = palloc(config->config_len * 2 + 1);
	const char *marked = mtm_find_text_value(mtm_read_text_file(MTM_MARK_FILE), "node_id");

	Assert(!(config->joining && config->has_files));
	if (MakePGDirectory(MTM_DIRECTORY) < 0 && errno != EEXIST)
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not create directory \"%s\": %m", MTM_DIRECTORY)));
	fsync_fname(".", true);
	hex[hex_encode(config->config, config->config_len, hex)] = '\0';
	initStringInfo(&text);
	appendStringInfo(&text, "version = %d\n", config->eventual || config->ended[0] != '\0' ? FILE_VERSION : 1);
	appendStringInfo(&text, "cluster = %s\n", config->cluster_uuid);
	appendStringInfo(&text, "node_id = %d\n", config->node_id);
	appendStringInfo(&text, "database = %s\n", config->database);
	appendStringInfo(&text, "database_oid = %u\n", config->database_oid);
	appendStringInfo(&text, "origin = %u\n", config->origin);
	appendStringInfo(&text, "system_identifier = " UINT64_FORMAT "\n", GetSystemIdentifier());
	if (config->base_index != 0)
		appendStringInfo(&text, "base_index = " UINT64_FORMAT "\nbase_term = " UINT64_FORMAT "\n",
						 config->base_index, config->base_term);
	if (config->joining)
		appendStringInfoString(&text, "joining = 1\n");
	if (config->has_files)
		appendStringInfoString(&text, "has_files = 1\n");
	if (config->lost_position)
		appendStringInfoString(&text, "lost_position = 1\n");
	if (config->eventual)
		appendStringInfoString(&text, "mode = eventual\n");
	if (config->ended[0] != '\0')
		appendStringInfo(&text, "ended = %s\ncause = %s\n", config->ended, mtm_cause_name(config->ended_cause));
	appendStringInfo(&text, "members = %s\n", hex);
	mtm_write_text_file(MTM_NODE_FILE, text.data);
	/* Somebody may put the mark in the place of a lost node file, which must not make it a first start. */
	if (marked != NULL && atoi(marked) == config->node_id)
		mtm_write_text_file(MTM_MARK_FILE, text.data);
}

void
mtm_node_file_check_upgrade(void)
{
	/* the consensus worker reports a file that cannot be read */
	const char *text = access(MTM_NODE_FILE, R_OK) == 0 ? mtm_read_text_file(MTM_NODE_FILE) : NULL;
	bool		upgrading = mtm_find_text_value(text, "upgrading") != NULL;

	if (IsBinaryUpgrade && !upgrading && mtm_node_file_exists())
		ereport(FATAL,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("cannot run pg_upgrade directly on a member of a multimaster cluster"),
				 errdetail("The result would be a standalone server whose writes are not replicated."),
				 errhint("Use \"mtm cluster upgrade begin\" and \"mtm node upgrade\".")));
	if (!IsBinaryUpgrade && upgrading)
		ereport(FATAL,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("the major upgrade of this data directory has not finished"),
				 errhint("Run \"mtm node upgrade\" again.")));
}

/* PostgreSQL goes on without the file and soon writes a new one, so the log would be applied a second time. */
void
mtm_node_file_check_position(void)
{
	MtmNodeConfig config;

	if (may_exist(MTM_ORIGINS_FILE) || !mtm_node_file_load(&config) || config.eventual)
		return;
	config.lost_position = true;
	mtm_node_file_save(&config);
}

void
mtm_node_file_check_system(const MtmNodeConfig *config)
{
	const char *system = mtm_find_text_value(mtm_read_text_file(MTM_NODE_FILE), "system_identifier");

	/* releases before 1.6 did not record it */
	if (system == NULL)
		mtm_node_file_save(config);
	else if (strtou64(system, NULL, 10) != GetSystemIdentifier())
		ereport(ERROR,
				(errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
				 errmsg("directory \"%s\" belongs to another database system", MTM_DIRECTORY),
				 errdetail("It was written for system identifier %s, so it does not show which transactions this database has.", system),
				 errhint("Rebuild this node.  To change the major version of a node, use \"mtm node upgrade\".")));
}

void
mtm_node_file_note_files(MtmNodeConfig *config)
{
	if (config->has_files || config->joining)
		return;
	config->has_files = true;
	mtm_node_file_save(config);
}

void
mtm_node_file_joined(MtmNodeConfig *config)
{
	config->joining = false;
	config->has_files = true;
	mtm_node_file_save(config);
	if (unlink(MTM_COPIED_FILE) < 0 && errno != ENOENT)
		ereport(WARNING,
				(errmsg("could not remove file \"%s\": %m", MTM_COPIED_FILE)));
}

void
mtm_node_files_remove(void)
{
	/* in this order, so that a crash leaves either a complete node or none */
	mtm_node_unmark_database();
	if (unlink(MTM_NODE_FILE) < 0 && errno != ENOENT)
		ereport(ERROR,
				(errcode_for_file_access(),
				 errmsg("could not remove file \"%s\": %m", MTM_NODE_FILE)));
	if (access(MTM_DIRECTORY, F_OK) == 0 && !rmtree(MTM_DIRECTORY, true))
		ereport(WARNING,
				(errmsg("some files in directory \"%s\" could not be removed", MTM_DIRECTORY)));
}

void *
mtm_config_build(const MtmMember *members, int n, uint32 retired, uint32 *len)
{
	struct raft_config rc = {0};
	Size		size = 64 + sizeof(retired);
	char	   *buf;
	size_t		used;
	int			i;

	rc.n = n;
	for (i = 0; i < n; i++)
	{
		rc.member[i].id = members[i].id;
		rc.member[i].kind = members[i].kind;
		size += 2 + strlen(members[i].conninfo);
	}
	buf = palloc(size);
	used = raft_config_encode(&rc, buf, size);
	if (used == 0)
		elog(ERROR, "could not encode the cluster configuration");
	for (i = 0; i < n; i++)
	{
		uint16		l = strlen(members[i].conninfo);

		buf[used++] = l & 0xff;
		buf[used++] = (l >> 8) | (members[i].referee ? REFEREE_BIT >> 8 : 0);
		memcpy(buf + used, members[i].conninfo, l);
		used += l;
	}
	for (i = 0; i < sizeof(retired); i++)
		buf[used++] = (retired >> (8 * i)) & 0xff;
	*len = used;
	return buf;
}

int
mtm_config_parse(const void *config, uint32 len, MtmMember *members)
{
	struct raft_config rc;
	const unsigned char *p = config;
	size_t		used = raft_config_decode(&rc, config, len);
	unsigned	i;

	if (used == 0 || rc.n > MTM_MAX_NODES)
		return -1;
	for (i = 0; i < rc.n; i++)
	{
		size_t		l;

		if (len - used < 2)
			return -1;
		l = p[used] | (p[used + 1] << 8);
		members[i].referee = (l & REFEREE_BIT) != 0;
		l &= ~(size_t) REFEREE_BIT;
		used += 2;
		if (len - used < l || l >= MTM_CONNINFO_MAX)
			return -1;
		members[i].id = rc.member[i].id;
		members[i].kind = rc.member[i].kind;
		memcpy(members[i].conninfo, p + used, l);
		members[i].conninfo[l] = '\0';
		used += l;
	}
	return rc.n;
}

uint32
mtm_config_retired(const void *config, uint32 len)
{
	MtmMember	members[MTM_MAX_NODES];
	const unsigned char *p = config;
	int			n = mtm_config_parse(config, len, members);
	size_t		used = 1 + 4 * n;
	uint32		retired = 0;
	int			i;

	for (i = 0; i < n; i++)
		used += strlen(members[i].conninfo);
	if (n < 0 || len < used + sizeof(retired))
		return 0;
	for (i = 0; i < sizeof(retired); i++)
		retired |= (uint32) p[used + i] << (8 * i);
	return retired;
}

uint64
mtm_uuid_low64(const char *uuid)
{
	uint64		v = 0;
	const char *p;

	for (p = uuid; *p; p++)
	{
		int			digit;

		if (*p >= '0' && *p <= '9')
			digit = *p - '0';
		else if (*p >= 'a' && *p <= 'f')
			digit = *p - 'a' + 10;
		else
			continue;
		v = (v << 4) | (uint64) digit;	/* the upper half is shifted out */
	}
	return v;
}

static void
append_option(StringInfo buf, const char *keyword, const char *value)
{
	const char *p;

	appendStringInfo(buf, "%s%s=", buf->len > 0 ? " " : "", keyword);
	if (value[0] != '\0' && strpbrk(value, " '\\") == NULL)
	{
		appendStringInfoString(buf, value);
		return;
	}
	appendStringInfoChar(buf, '\'');
	for (p = value; *p; p++)
	{
		if (*p == '\'' || *p == '\\')
			appendStringInfoChar(buf, '\\');
		appendStringInfoChar(buf, *p);
	}
	appendStringInfoChar(buf, '\'');
}

char *
mtm_conninfo_masked(const char *conninfo)
{
	PQconninfoOption *options = PQconninfoParse(conninfo, NULL);
	PQconninfoOption *o;
	StringInfoData buf;

	initStringInfo(&buf);
	for (o = options; o != NULL && o->keyword != NULL; o++)
	{
		/* 'D' marks debugging options, '*' secrets (libpq's conninfo table) */
		if (o->val != NULL)
			append_option(&buf, o->keyword, strchr(o->dispchar, '*') ? "********" : o->val);
	}
	PQconninfoFree(options);
	return buf.data;
}

char *
mtm_conninfo_completed(const char *conninfo, const char *model)
{
	char	   *error = NULL;
	PQconninfoOption *options = PQconninfoParse(conninfo, &error);
	PQconninfoOption *others = PQconninfoParse(model, NULL);
	StringInfoData buf;

	if (options == NULL || others == NULL)
	{
		char	   *why = pstrdup(error ? error : "out of memory");

		PQfreemem(error);
		PQconninfoFree(options);
		PQconninfoFree(others);
		ereport(ERROR,
				(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
				 errmsg("invalid connection string"),
				 errdetail("%s", why)));
	}
	initStringInfo(&buf);
	/* both have all keywords, in the same order */
	for (int i = 0; options[i].keyword != NULL; i++)
	{
		const char *keyword = options[i].keyword;
		const char *value = options[i].val;

		/* where the model is does not tell where this one is */
		if (value == NULL && strcmp(keyword, "host") != 0 && strcmp(keyword, "hostaddr") != 0 &&
			strcmp(keyword, "port") != 0)
			value = others[i].val;
		if (value != NULL)
			append_option(&buf, keyword, value);
	}
	PQconninfoFree(options);
	PQconninfoFree(others);
	return buf.data;
}
