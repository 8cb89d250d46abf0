/*-------------------------------------------------------------------------
 *
 * node_rules.c
 *		Maintains the rules in pg_hba.conf with which the nodes log in to this one.
 *
 * "mtm cluster create" and "mtm backup restore" write them into a marked block.  They are not sent from node to node
 * like the cluster's other rules.  Their addresses follow from the member list, which each node already has and can
 * change without a majority, and their form can differ between the nodes.
 *
 * N1. Without the block, or if the file is read-only, the administrator manages these rules, and nothing is added.
 * N2. A new rule is a copy of one in the block, with another address.
 * N3. No rule is removed.  A dropped or replaced server must be able to log in to learn of that.
 * N4. The block in the file counts, also after an edit.  Our copy is used only by a restore, if the block is gone.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include <unistd.h>

#include "utils/guc.h"

#include "match_private.h"

#define SAVED_FILE	MTM_DIRECTORY "/node_rules"
#define BLOCK_BEGIN	"# BEGIN mtm cluster"
#define BLOCK_END	"# END mtm cluster"
#define BLANKS		" \t"

/* Does the file admit the login in $2 with the credentials of method $1, or with none? */
#define IS_ADMITTED \
	"SELECT 1 WHERE mtm.hba_lockout(json_build_array(json_build_object('ordinality', 1, 'type', 'host', 'database', '{all}'," \
	" 'user_name', '{all}', 'address', 'all', 'auth_method', $1)), (" MTM_PARSED_RULES "), $2::json, false) IS NULL"

/* Pointers into the text of the file */
typedef struct Block
{
	const char *begin;			/* NULL if there is none */
	const char *last_line;
	const char *end;
} Block;

/* A rule without its address */
typedef struct Form
{
	const char *before;			/* NULL if there is none */
	const char *after;			/* with the end of the line */
	const char *method;
} Form;

static const char *
next_line(const char *line)
{
	line += strcspn(line, "\n");
	return line + (*line == '\n');
}

static Block
find_block(const char *text)
{
	const char *begin = NULL;

	for (const char *line = text; line != NULL && *line != '\0'; line = next_line(line))
	{
		if (strncmp(line, BLOCK_BEGIN, strlen(BLOCK_BEGIN)) == 0)
			begin = line;
		else if (begin != NULL && strncmp(line, BLOCK_END, strlen(BLOCK_END)) == 0)
			return (Block) {begin, line, next_line(line)};
	}
	return (Block) {0};
}

static const char *
read_file(void)
{
	return access(HbaFileName, R_OK) == 0 ? mtm_read_text_file(HbaFileName) : NULL;
}

/* Returns the field with its quotes, and moves to its end */
static char *
take_field(const char **text)
{
	const char *start = *text + strspn(*text, BLANKS);
	bool		quoted = false;

	for (*text = start; strchr(quoted ? "\r\n" : BLANKS "#\r\n", **text) == NULL; (*text)++)
		quoted ^= **text == '"';
	return pnstrdup(start, *text - start);
}

/* N2: the first rule for the role that asks for credentials, and preferably for TLS */
static Form
find_form(Block block, const char *role)
{
	Form		form = {0};

	for (const char *line = block.begin; line < block.last_line; line = next_line(line))
	{
		enum {TYPE, DATABASE, USER, ADDRESS, METHOD, N_FIELDS};
		const char *field[N_FIELDS];
		const char *end[N_FIELDS];
		const char *rest = line;

		for (int i = 0; i < N_FIELDS; i++)
		{
			field[i] = take_field(&rest);
			end[i] = rest;
		}
		if (strcmp(field[USER], psprintf("\"%s\"", role)) != 0 || (strchr(field[ADDRESS], '/') == NULL && strcmp(field[ADDRESS], "samehost") != 0) ||
			strcmp(field[METHOD], "trust") == 0 || strcmp(field[METHOD], "reject") == 0)
			continue;
		form = form.before != NULL && strcmp(field[TYPE], "hostssl") != 0 ? form : (Form) {
			pnstrdup(line, end[ADDRESS] - strlen(field[ADDRESS]) - line), pnstrdup(end[ADDRESS], next_line(line) - end[ADDRESS]), field[METHOD]
		};
		if (strcmp(field[TYPE], "hostssl") == 0)
			break;
	}
	return form;
}

/* The rules that the file lacks for the members and for the hosts of "conninfo" */
static const char *
missing_rules(Block block, const char *conninfo)
{
	MtmMemberStatus members[MTM_MAX_NODES + 1];
	const char *mine = members[mtm_my_id()].conninfo;
	const char *present = pnstrdup(block.begin, block.end - block.begin);
	const char *missing = "";
	List	   *sources;
	ListCell   *lc;
	Form		form;

	mtm_members_copy(members);
	form = find_form(block, mtm_conninfo_user(mine));
	if (form.before == NULL || !mtm_objects_are_supported())
		return missing;
	sources = conninfo ? mtm_hba_sources(conninfo) : NIL;
	for (int id = 1; id <= MTM_MAX_NODES; id++)
		if (members[id].id != 0)
			sources = list_concat(sources, mtm_hba_sources(members[id].conninfo));
	foreach(lc, sources)
	{
		const char *address = lfirst(lc);
		const char *rule = address ? psprintf("%s%s/%d%s", form.before, address, strchr(address, ':') ? 128 : 32, form.after) : NULL;
		StringInfo	login = makeStringInfo();

		if (rule == NULL || strstr(present, rule) != NULL || strstr(missing, rule) != NULL)
			continue;
		mtm_hba_add_member_login(login, "node at a new address", mine, NULL, address);
		if (mtm_match_query(IS_ADMITTED, 2, (const char *[]) {form.method, psprintf("[%s]", login->data)}) == NIL)
			missing = psprintf("%s%s", missing, rule);
	}
	return missing;
}

static void
save_block(Block block)
{
	const char *text = pnstrdup(block.begin, block.end - block.begin);
	const char *saved = mtm_read_text_file(SAVED_FILE);

	if (saved == NULL || strcmp(saved, text) != 0)
		mtm_write_text_file(SAVED_FILE, text);
}

static void
extend(const char *conninfo, bool protect_logins)
{
	const char *old = read_file();
	const Block block = find_block(old);
	const char *missing;
	const char *new;

	/* N1 */
	if (block.begin == NULL)
		return;
	save_block(block);
	if (mtm_hba_writable_path() == NULL || *(missing = missing_rules(block, conninfo)) == '\0')
		return;
	new = psprintf("%.*s%s%s", (int) (block.last_line - old), old, missing, block.last_line);
	Assert(strlen(new) > strlen(old));	/* N3 */
	mtm_hba_replace(old, new, protect_logins);
	ereport(LOG, (errmsg("added rules for new addresses of nodes to file \"%s\"", HbaFileName)));
	save_block(find_block(new));
}

void
mtm_node_rules_extend(const char *conninfo)
{
	extend(conninfo, true);
}

bool
mtm_node_rules_restore(void)
{
	const char *old = read_file();
	const char *saved = mtm_read_text_file(SAVED_FILE);
	const Block block = find_block(saved);
	const bool	is_removed = old != NULL && block.begin != NULL && find_block(old).begin == NULL;

	/* A template also removes the rules of standbys.  That must not keep us from putting back the others. */
	const bool	protect_logins = old == NULL || mtm_hba_writable_path() == NULL || !mtm_hba_locks_out(old);

	/* N4 */
	if (is_removed)
		mtm_hba_replace(old, psprintf("%s%s%s", saved, block.end[-1] == '\n' ? "" : "\n", old), protect_logins);
	extend(NULL, protect_logins);
	return protect_logins;
}
