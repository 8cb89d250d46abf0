/*-------------------------------------------------------------------------
 *
 * record_file.c
 *		The record of comparisons as text, for its file and for the other nodes.
 *
 * After the version line come hexadecimal numbers: a line for the record, and one for
 * each finding, which ends with the length and the bytes of its subject.  In version 2,
 * a finding begins with its database.  Version 1 is written whenever it suffices.
 *
 * Nothing here raises an error.  A damaged file must not keep the server from starting,
 * and a full disk must not cost the user the result of a comparison.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "lib/stringinfo.h"
#include "storage/fd.h"

#include "record_private.h"

#define RECORD_FILE		MTM_DIRECTORY "/comparisons"
#define VERSION_PREFIX	"version ="
#define MAX_TEXT_SIZE	(sizeof(MtmRecord) * 4)

static void
put_number(StringInfo out, uint64 number)
{
	appendStringInfo(out, " %llx", (unsigned long long) number);
}

static void
put_moment(StringInfo out, MtmMoment moment)
{
	put_number(out, Max(moment.order, 0));
	put_number(out, Max(moment.time, 0));
}

char *
mtm_record_encode(const MtmRecord *record)
{
	StringInfoData out;
	int			version = 1;

	for (int i = 0; i < record->n_findings; i++)
	{
		if (record->findings[i].database != MTM_DB_HOME)
			version = 2;
	}
	initStringInfo(&out);
	appendStringInfo(&out, VERSION_PREFIX " %d\n", version);
	put_number(&out, record->cluster);
	put_moment(&out, record->equal);
	put_moment(&out, record->checked);
	put_number(&out, record->n_findings);
	for (int i = 0; i < record->n_findings; i++)
	{
		const MtmFinding *finding = &record->findings[i];

		appendStringInfoChar(&out, '\n');
		if (version >= 2)
			put_number(&out, finding->database);
		put_moment(&out, finding->found);
		put_number(&out, finding->resolved);
		put_number(&out, finding->odd_nodes);
		put_number(&out, finding->differences);
		put_number(&out, strlen(finding->subject));
		for (const char *c = finding->subject; *c != '\0'; c++)
			put_number(&out, (unsigned char) *c);
	}
	appendStringInfoChar(&out, '\n');
	return out.data;
}

/* On failure, returns 0 and leaves no text, so that all further reads fail too */
static uint64
get_number(const char **text, uint64 max)
{
	char	   *end;
	uint64		number = strtou64(*text, &end, 16);
	bool		valid = end != *text && number <= max;

	*text = valid ? end : "";
	return valid ? number : 0;
}

static MtmMoment
get_moment(const char **text)
{
	MtmMoment	moment;

	moment.order = (TimestampTz) get_number(text, END_TIMESTAMP - 1);
	moment.time = (TimestampTz) get_number(text, END_TIMESTAMP - 1);
	return moment;
}

bool
mtm_record_decode(const char *text, MtmRecord *record)
{
	uint64		version;

	if (strncmp(text, VERSION_PREFIX, strlen(VERSION_PREFIX)) != 0)
		return false;
	text += strlen(VERSION_PREFIX);
	version = get_number(&text, 2);
	record->cluster = get_number(&text, PG_UINT64_MAX);
	record->equal = get_moment(&text);
	record->checked = get_moment(&text);
	record->n_findings = (int) get_number(&text, MTM_MAX_FINDINGS);
	for (int i = 0; i < record->n_findings; i++)
	{
		MtmFinding *finding = &record->findings[i];
		uint64		length;

		finding->database = version >= 2 ? (MtmDatabaseId) get_number(&text, PG_UINT32_MAX) : MTM_DB_HOME;
		finding->found = get_moment(&text);
		finding->resolved = get_number(&text, 1) != 0;
		finding->odd_nodes = (MtmNodeSet) get_number(&text, PG_UINT32_MAX);
		finding->differences = (int64) get_number(&text, PG_INT64_MAX);
		length = get_number(&text, MTM_SUBJECT_SIZE - 1);
		for (uint64 k = 0; k < length; k++)
			finding->subject[k] = (char) get_number(&text, PG_UINT8_MAX);
		finding->subject[length] = '\0';
	}
	return version != 0 && strcmp(text, "\n") == 0;
}

void
mtm_record_load(MtmRecord *record)
{
	FILE	   *file = AllocateFile(RECORD_FILE, "r");
	char	   *text;

	if (file == NULL)
	{
		if (errno != ENOENT)
			ereport(WARNING,
					(errcode_for_file_access(),
					 errmsg("could not open file \"%s\": %m", RECORD_FILE)));
		return;
	}
	text = palloc0(MAX_TEXT_SIZE + 1);
	if (fread(text, 1, MAX_TEXT_SIZE, file) == 0 || !mtm_record_decode(text, record))
	{
		memset(record, 0, sizeof(MtmRecord));
		ereport(WARNING,
				(errcode(ERRCODE_DATA_CORRUPTED),
				 errmsg("ignoring file \"%s\", which is damaged or was written by a later release", RECORD_FILE),
				 errdetail("This node will receive the results of earlier comparisons from the other nodes.")));
	}
	FreeFile(file);
	pfree(text);
}

void
mtm_record_save(const MtmRecord *record)
{
	char	   *text = mtm_record_encode(record);

	(void) mtm_write_file(RECORD_FILE, text, strlen(text), WARNING);
	pfree(text);
}
