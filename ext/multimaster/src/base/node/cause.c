/*-------------------------------------------------------------------------
 *
 * cause.c
 *		Converts the causes of cause.h to and from names and errors.
 *
 * Releases before 1.9 sent and stored only the reason.  This is the one place that searches it.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "libpq-fe.h"

#include "cause.h"

/* Clients do not display this field, and it does not change the SQLSTATE that they know. */
#define CAUSE_FIELD PG_DIAG_CONSTRAINT_NAME

static const struct
{
	const char *name;
	const char *earlier_words;	/* in the reasons of earlier releases */
}			causes[] = {
	[MTM_CAUSE_NONE] = {"none"},
	[MTM_CAUSE_OTHER] = {"other"},
	[MTM_CAUSE_REBUILD] = {"rebuild", "rebuild needed"},
	[MTM_CAUSE_DAMAGED_PAGE] = {"damaged_page"},
	[MTM_CAUSE_WRAPAROUND] = {"wraparound"},
	[MTM_CAUSE_REPLACED] = {"replaced", MTM_REPLACED_PHRASE},
	[MTM_CAUSE_PARTED] = {"parted", MTM_PARTED_REASON},
	[MTM_CAUSE_SET_BACK] = {"set_back", MTM_SET_BACK_PHRASE},
	[MTM_CAUSE_COPY] = {"copy", MTM_COPIED_PHRASE},
	[MTM_CAUSE_UNSTARTED] = {"unstarted"},
	[MTM_CAUSE_BEHIND] = {"behind"}
};

const char *
mtm_cause_name(MtmCause cause)
{
	Assert((size_t) cause < lengthof(causes));
	return causes[cause].name;
}

/* The cause with that name, which is NULL if an earlier release has given the reason.  Never MTM_CAUSE_NONE. */
MtmCause
mtm_cause_of_reason(const char *name, const char *reason)
{
	for (size_t i = MTM_CAUSE_OTHER; i < lengthof(causes); i++)
	{
		if (name != NULL ? strcmp(name, causes[i].name) == 0 :
			causes[i].earlier_words != NULL && strstr(reason, causes[i].earlier_words) != NULL)
			return (MtmCause) i;
	}
	return MTM_CAUSE_OTHER;
}

/* Is replacing the node's data the remedy?  An asynchronous node is removed and joined again for that. */
bool
mtm_cause_needs_rebuild(MtmCause cause)
{
	return cause == MTM_CAUSE_REBUILD || cause == MTM_CAUSE_DAMAGED_PAGE || cause == MTM_CAUSE_WRAPAROUND || cause == MTM_CAUSE_SET_BACK ||
		cause == MTM_CAUSE_BEHIND;
}

/* For ereport(), in an error that tells a peer why it is refused */
int
mtm_errcause(MtmCause cause)
{
	return err_generic_string(CAUSE_FIELD, mtm_cause_name(cause));
}

/* The cause in a peer's error; MTM_CAUSE_NONE if it has none */
MtmCause
mtm_cause_of_answer(const PGresult *answer)
{
	const char *name = PQresultErrorField(answer, CAUSE_FIELD);
	const char *message = PQresultErrorField(answer, PG_DIAG_MESSAGE_PRIMARY);
	const MtmCause cause = message != NULL ? mtm_cause_of_reason(name, message) : MTM_CAUSE_NONE;

	if (cause == MTM_CAUSE_OTHER && name == NULL && strstr(message, MTM_LINK_DISABLED) == NULL)
		return MTM_CAUSE_NONE;
	return cause;
}

static bool
is_among(const char *name, const char *const *names)
{
	for (; name != NULL && *names != NULL; names++)
	{
		if (strcmp(name, *names) == 0)
			return true;
	}
	return false;
}

/*
 * The cause for an applier that stops with this error.  The SQLSTATE alone does not tell: the applier's own errors
 * use that of corruption for a missing row, and user code can raise any.
 */
MtmCause
mtm_cause_of_error(const ErrorData *error)
{
	static const char *const storage[] = {"bufmgr.c", "bufpage.c", "md.c", "heapam.c", "heapam_handler.c", "heaptoast.c", "toast_compression.c", NULL};
	static const char *const raising[] = {"pl_exec.c", NULL};
	static const char *const log_reader[] = {"entries.c", NULL};
	static const char *const counters[] = {"GetNewTransactionId", "GetNewMultiXactId", NULL};

	if ((error->sqlerrcode == ERRCODE_DATA_CORRUPTED || error->sqlerrcode == ERRCODE_UNDEFINED_FILE) && is_among(error->filename, storage))
		return MTM_CAUSE_DAMAGED_PAGE;
	/* the code of any access method, but not RAISE */
	if (error->sqlerrcode == ERRCODE_INDEX_CORRUPTED && !is_among(error->filename, raising))
		return MTM_CAUSE_DAMAGED_PAGE;
	if (error->sqlerrcode == ERRCODE_DATA_CORRUPTED && is_among(error->filename, log_reader))
		return MTM_CAUSE_REBUILD;
	if (error->sqlerrcode == ERRCODE_PROGRAM_LIMIT_EXCEEDED && is_among(error->funcname, counters))
		return MTM_CAUSE_WRAPAROUND;
	return MTM_CAUSE_OTHER;
}
