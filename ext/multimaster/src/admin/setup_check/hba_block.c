/*-------------------------------------------------------------------------
 *
 * hba_block.c
 *		Keeps the cluster's access rules in a marked block of this server's pg_hba.conf.
 *
 * The first matching rule decides, so a new block goes before the administrator's own lines, but after those that
 * mtm has added for nodes and standbys.  The file is treated as bytes, and the rules are passed around in
 * hexadecimal, because neither has a known encoding.
 *
 * The rules that admit the nodes are maintained by node_rules.c.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <fnmatch.h>
#include <pwd.h>
#include <signal.h>
#include <sys/stat.h>
#include <unistd.h>

#include "miscadmin.h"
#include "postmaster/postmaster.h"
#include "utils/builtins.h"
#include "utils/guc.h"
#include "utils/json.h"

#include "base/peer/peer.h"
#include "match_private.h"

#define BLOCK_BEGIN	"# BEGIN mtm config"
#define BLOCK_END	"# END mtm config"

typedef struct Edit
{
	const char *problem;		/* why the file cannot be edited, or NULL */
	const char *old;
	const char *new;
	int			offset;			/* the number of lines before the first rule */
	int			n_lines;		/* of the rules */
} Edit;

static void
refuse(const char *cause)
{
	ereport(ERROR,
			(errcode(ERRCODE_INVALID_PARAMETER_VALUE),
			 errmsg("cannot change the access rules of node %d: %s", mtm_my_id(), cause)));
}

/* Returns the first line without its end, and moves on to the next */
static char *
take_line(const char **text)
{
	const char *line = *text;
	const size_t len = strcspn(line, "\n");

	*text += len + (line[len] == '\n');
	return pnstrdup(line, len - (len > 0 && line[len - 1] == '\r'));
}

static void
append_block(StringInfo out, Edit *edit, const char *hex)
{
	const char *eol = strstr(edit->old, "\r\n") != NULL ? "\r\n" : "\n";
	char	   *rules = palloc0(strlen(hex) / 2 + 1);
	const size_t len = hex_decode(hex, strlen(hex), rules);

	if (len != strlen(rules))
		edit->problem = "the rules contain a zero byte";
	if (out->len > 0 && out->data[out->len - 1] != '\n')
		appendStringInfoString(out, eol);
	appendStringInfo(out, BLOCK_BEGIN " (change these rules with \"mtm config hba set\")%s", eol);
	for (int i = 0; i < out->len; i++)
		edit->offset += out->data[i] == '\n';
	for (const char *rest = rules; *rest != '\0'; edit->n_lines++)
	{
		const char *line = take_line(&rest);

		if (fnmatch("# BEGIN mtm *", line, 0) == 0 || fnmatch("# END mtm *", line, 0) == 0)
			edit->problem = psprintf("line %d of the rules marks a block of mtm; leave out such blocks", edit->n_lines + 1);
		/* pg_hba_file_rules drops the quotes, so the check of the logins would take it for the keyword */
		if (strstr(pnstrdup(line, strcspn(line, "#")), "\"all\"") != NULL)
			edit->problem = psprintf("line %d of the rules has \"all\" in quotes, where it is not a keyword", edit->n_lines + 1);
		appendStringInfo(out, "%s%s", line, eol);
	}
	appendStringInfo(out, BLOCK_END "%s", eol);
}

static Edit
edit_file(const char *rules)
{
	Edit		edit = {.old = access(HbaFileName, R_OK) == 0 ? mtm_read_text_file(HbaFileName) : NULL};
	const char *from = edit.old;	/* the part that is replaced */
	const char *to = edit.old;
	int			begins = 0;
	int			ends = 0;
	StringInfoData out;

	if (edit.old == NULL)
		return (Edit) {.problem = psprintf("could not read file \"%s\": %m", HbaFileName)};
	for (const char *rest = edit.old; *rest != '\0';)
	{
		const char *start = rest;
		const char *line = take_line(&rest);

		if (fnmatch(BLOCK_BEGIN "*", line, 0) == 0 && begins++ == 0)
			from = start;
		else if (fnmatch(BLOCK_END "*", line, 0) == 0 && ends++ == 0)
			to = rest;
		else if (begins + ends == 0 && (fnmatch("# END mtm *", line, 0) == 0 || fnmatch("local * map=mtm_standby", line, 0) == 0))
			from = to = rest;
	}
	if (begins != ends || begins > 1 || (begins == 1 && to <= from))
		return (Edit) {.problem = psprintf("file \"%s\" must have one line \"" BLOCK_BEGIN "\" and then one \"" BLOCK_END "\", or neither", HbaFileName)};
	initStringInfo(&out);
	appendBinaryStringInfo(&out, edit.old, (int) (from - edit.old));
	if (rules != NULL)
		append_block(&out, &edit, rules);
	appendStringInfoString(&out, to);
	edit.new = out.data;
	return edit;
}

static Edit
require_edit(const char *rules)
{
	const Edit	edit = edit_file(rules);

	if (edit.problem != NULL || edit.old == NULL)
		refuse(edit.problem);
	return edit;
}

char *
mtm_hba_writable_path(void)
{
	char		path[PATH_MAX];

	if (realpath(HbaFileName, path) == NULL || access(path, W_OK) != 0 || access(pnstrdup(path, strrchr(path, '/') - path + 1), W_OK) != 0)
		return NULL;
	return pstrdup(path);
}

static char *
writable_file(void)
{
	char	   *path = mtm_hba_writable_path();

	if (path == NULL)
		refuse(psprintf("could not write file \"%s\" or its directory: %m", HbaFileName));
	return path;
}

/* Lets PostgreSQL parse a copy.  It lies beside the real file, because the names of included files are relative. */
static const char *
parse_new_file(const Edit *edit)
{
	char	   *real = HbaFileName;
	char	   *copy = psprintf("%s.mtm%d", real, MyProcPid);
	const char *volatile parsed = NULL;

	PG_TRY();
	{
		char	   *error;
		long		line;

		mtm_write_text_file(copy, edit->new);
		HbaFileName = copy;
		error = mtm_match_value("SELECT concat(line_number, ': ', coalesce(error, 'invalid rule')) FROM pg_hba_file_rules"
								" WHERE error IS NOT NULL OR type IS NULL", NULL);
		if (error != NULL)
		{
			line = strtol(error, &error, 10) - edit->offset;
			refuse(line >= 1 && line <= edit->n_lines ? psprintf("line %ld of the rules%s", line, error) :
				   psprintf("file \"%s\" has an error outside the cluster's rules%s", real, error));
		}
		parsed = mtm_match_value(MTM_PARSED_RULES, NULL);
	}
	PG_FINALLY();
	{
		HbaFileName = real;
		(void) unlink(copy);
		(void) unlink(psprintf("%s.new", copy));
	}
	PG_END_TRY();
	return parsed;
}

/* For mtm.hba_lockout(), whose comment in the SQL script explains the check */
static void
add_login(StringInfo logins, const char *who, const char *role, const char *database, const char *address, bool tls)
{
	const char *fields[] = {"role", role, "db", database, "addr", address};

	appendStringInfo(logins, "%s{\"who\": \"%s\", \"tls\": %d", logins->len > 0 ? "," : "", who, tls);
	for (size_t i = 0; i < lengthof(fields); i += 2)
	{
		if (fields[i + 1] == NULL)
			continue;
		appendStringInfo(logins, ", \"%s\": ", fields[i]);
		escape_json(logins, fields[i + 1]);
	}
	appendStringInfoChar(logins, '}');
}

List *
mtm_hba_sources(const char *conninfo)
{
	PQconninfoOption *options = PQconninfoParse(conninfo, NULL);
	MtmAddresses addresses;
	List	   *sources = NIL;

	(void) mtm_host_list_expand(options, true, &addresses);
	PQconninfoFree(options);
	for (const MtmAddress *a = addresses.list; a < addresses.list + addresses.n; a++)
	{
		const char *address = a->hostaddr[0] != '\0' ? a->hostaddr : a->host;

		if (strncmp(address, "127.", 4) == 0)
			address = "127.0.0.1";
		sources = lappend(sources, isxdigit((unsigned char) address[0]) || address[0] == ':' ? pnstrdup(address, strcspn(address, "%")) : NULL);
	}
	return sources;
}

/* A member logs in with our connection string */
void
mtm_hba_add_member_login(StringInfo logins, const char *who, const char *my_conninfo, const char *database, const char *address)
{
	PQconninfoOption *mine = PQconninfoParse(my_conninfo, NULL);
	const bool	tls = EnableSSL && strcmp(mtm_conninfo_value(mine, "sslmode"), "disable") != 0;

	PQconninfoFree(mine);
	add_login(logins, who, mtm_conninfo_user(my_conninfo), database, address, tls);
}

static void
add_member(StringInfo logins, const MtmMemberStatus *member, const char *my_conninfo)
{
	List	   *sources = mtm_hba_sources(member->conninfo);
	ListCell   *lc;

	if (sources == NIL)
		sources = list_make1("0.0.0.0/0");
	foreach(lc, sources)
		mtm_hba_add_member_login(logins, psprintf("node %d", member->id), my_conninfo, member->referee ? mtm_shared->database : NULL, lfirst(lc));
}

/* Raises an error if the new file is invalid.  Otherwise names a login that it might lock out, or returns NULL. */
static const char *
find_lockout(const Edit *edit, const char *caller)
{
	const struct passwd *owner = getpwuid(geteuid());
	MtmMemberStatus members[MTM_MAX_NODES + 1];
	StringInfo	logins = makeStringInfo();
	List	   *lockout;

	(void) writable_file();
	appendStringInfoString(logins, caller ? caller : "");
	if (mtm_backups_are_automatic() && owner != NULL)
		add_login(logins, "the automatic backups", owner->pw_name, "postgres", NULL, false);
	mtm_members_copy(members);
	for (int id = 1; id <= MTM_MAX_NODES && mtm_my_id() != 0; id++)
		if (members[id].id != 0)
			add_member(logins, &members[id], members[mtm_my_id()].conninfo);
	lockout = mtm_match_query("SELECT mtm.hba_lockout((" MTM_PARSED_RULES "), $1::json, $2::json, $3::bool)", 3,
							  (const char *[]) {parse_new_file(edit), psprintf("[%s]", logins->data), caller ? "true" : "false"});
	return lockout != NIL ? linitial(lockout) : NULL;
}

void
mtm_hba_check(const char *rules, const char *caller)
{
	const Edit	edit = require_edit(rules);
	const char *lockout = find_lockout(&edit, caller);

	if (lockout != NULL)
		refuse(lockout);
}

bool
mtm_hba_locks_out(const char *text)
{
	return find_lockout(&(Edit) {.old = text,.new = text}, NULL) != NULL;
}

bool
mtm_hba_has(const char *rules)
{
	const Edit	edit = edit_file(rules);

	return edit.new != NULL && edit.problem == NULL && strcmp(edit.old, edit.new) == 0;
}

static void
write_file(const Edit *edit, bool protect_logins)
{
	const char *lockout = find_lockout(edit, NULL);
	const char *path = writable_file();
	const char *present;
	struct stat st;

	if (lockout != NULL && protect_logins)
		refuse(lockout);
	/* read it again, because the check can wait for a name server */
	present = mtm_read_text_file(path);
	if (present == NULL || strcmp(present, edit->old) != 0 || stat(path, &st) != 0)
		refuse("the file was changed concurrently");
	mtm_write_text_file(path, edit->new);
	if (chown(path, (uid_t) -1, st.st_gid) != 0 || chmod(path, st.st_mode & ALLPERMS) != 0)
		ereport(LOG, (errcode_for_file_access(), errmsg("could not restore the permissions of file \"%s\": %m", path)));
}

void
mtm_hba_replace(const char *old, const char *new, bool protect_logins)
{
	write_file(&(Edit) {.old = old,.new = new}, protect_logins);
	(void) kill(PostmasterPid, SIGHUP);
}

void
mtm_hba_apply(const char *rules, bool protect_logins)
{
	if (!mtm_hba_has(rules))
	{
		const Edit	edit = require_edit(rules);

		write_file(&edit, protect_logins);
	}
	(void) kill(PostmasterPid, SIGHUP);
}
