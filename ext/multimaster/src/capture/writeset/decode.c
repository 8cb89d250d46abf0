/*-------------------------------------------------------------------------
 *
 * decode.c
 *		Bytes to changes (layout in wire_bytes.h).
 *
 * The bytes come from a member's log and are protected by its checksums; all
 * lengths are checked nevertheless.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "access/transam.h"
#include "access/tupmacs.h"
#include "access/xact.h"
#include "catalog/pg_authid.h"
#include "miscadmin.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/memutils.h"
#include "utils/resowner.h"

#include "capture/values/value.h"
#include "capture.h"
#include "wire_bytes.h"

#define FIRST_BUFFER_BYTES	(64 * 1024)
/* So many declarations are recognized when they come again */
#define KNOWN_RELATIONS		32

/* A relation, and the bytes that have declared it, into which its names point */
typedef struct Declaration
{
	MtmChangeRelation *rel;
	const char *bytes;
	size_t		len;
} Declaration;

struct MtmChangeReader
{
	MemoryContext context;		/* own */
	MtmChangeSource source;
	void	   *arg;

	char	   *buf;			/* bytes [pos, len) are not consumed yet */
	size_t		size;
	size_t		len;
	size_t		pos;

	MtmChangeRelation **relations;	/* by number */
	uint32		n_relations;
	uint32		max_relations;

	Declaration known[KNOWN_RELATIONS];	/* of this stream and earlier ones */
	int			n_known;

	/* arrays of the change that was returned last, grown as needed */
	MtmChangeValue *old_values;
	MtmChangeValue *new_values;
	int			max_values;
	StringInfoData columns;
	const char **strings;
	uint32		max_strings;
	MtmChangeRelation **truncate;
	uint32		max_truncate;
};

/* The body of one record */
typedef struct Body
{
	const char *p;
	const char *end;
} Body;

static void
corrupted(const char *what)
{
	ereport(ERROR,
			(errcode(ERRCODE_DATA_CORRUPTED),
			 errmsg("malformed change in a replicated transaction"),
			 errdetail("%s", what)));
}

/* As memcpy() has them: a journal does not leave its kind of machine */
static int64
get_int64(Body *body)
{
	int64		n;

	if (body->end - body->p < (ptrdiff_t) sizeof(n))
		corrupted("The record ends early.");
	memcpy(&n, body->p, sizeof(n));
	body->p += sizeof(n);
	return n;
}

static unsigned
get_byte(Body *body)
{
	if (body->p >= body->end)
		corrupted("The record ends early.");
	return (unsigned char) *body->p++;
}

static bool
get_flag(Body *body)
{
	unsigned	b = get_byte(body);

	if (b > 1)
		corrupted("A flag is neither 0 nor 1.");
	return b == 1;
}

/* It is optional, and the last field of its record */
static void
get_checksum(Body *body, MtmChange *change)
{
	change->has_checksum = body->p < body->end;
	for (int shift = 0; change->has_checksum && shift < 32; shift += 8)
		change->checksum |= (uint32) get_byte(body) << shift;
}

static uint32
get_any_number(Body *body)
{
	uint64		n = 0;

	for (int i = 0; i < MTM_NUMBER_BYTES; i++)
	{
		unsigned	b = get_byte(body);

		n |= (uint64) (b & 0x7f) << (7 * i);
		if ((b & 0x80) == 0)
		{
			if (n > PG_UINT32_MAX)
				break;
			return (uint32) n;
		}
	}
	corrupted("A number is too large.");
	return 0;
}

/* Most have one byte */
static inline uint32
get_number(Body *body)
{
	if (likely(body->p < body->end && (*body->p & 0x80) == 0))
		return (unsigned char) *body->p++;
	return get_any_number(body);
}

/* A count of things that take at least one byte each */
static uint32
get_count(Body *body)
{
	uint32		n = get_number(body);

	if (n > (size_t) (body->end - body->p))
		corrupted("A count is too large.");
	return n;
}

static const char *
get_string(Body *body)
{
	const char *s = body->p;
	const char *nul = memchr(s, '\0', body->end - s);

	if (nul == NULL)
		corrupted("A string has no end.");
	body->p = nul + 1;
	return s;
}

static void
get_rest(Body *body, MtmChangeValue *value)
{
	value->kind = MTM_VALUE_BINARY;
	value->data = body->p;
	value->len = body->end - body->p;
	body->p = body->end;
}

static void
get_values(Body *body, MtmChangeValue *values, int n)
{
	for (int i = 0; i < n; i++)
	{
		MtmChangeValue *value = &values[i];

		value->kind = get_byte(body);
		value->len = 0;
		value->data = NULL;
		switch (value->kind)
		{
			case MTM_VALUE_NULL:
			case MTM_VALUE_UNCHANGED:
			case MTM_VALUE_ABSENT:
				break;
			case MTM_VALUE_BINARY:
			case MTM_VALUE_COMPRESSED:
			case MTM_VALUE_TEXT:
			case MTM_VALUE_PACKED:
			case MTM_VALUE_NAME:
				value->len = get_number(body);
				if (value->len > (size_t) (body->end - body->p))
					corrupted("A value is longer than its record.");
				value->data = body->p;
				body->p += value->len;
				break;
			default:
				corrupted("A value is of an unknown kind.");
		}
	}
}

/*
 * Make n bytes available at pos.  Returns false at the end of the stream if
 * there is none at all.
 */
static bool
fill(MtmChangeReader *reader, size_t n)
{
	if (reader->pos > 0)
	{
		memmove(reader->buf, reader->buf + reader->pos, reader->len - reader->pos);
		reader->len -= reader->pos;
		reader->pos = 0;
	}
	if (reader->size < n)
	{
		size_t		size = reader->size;

		while (size < n)
			size *= 2;
		reader->buf = repalloc_huge(reader->buf, size);
		reader->size = size;
	}
	while (reader->len < n)
	{
		size_t		got = reader->source(reader->arg, reader->buf + reader->len,
										 reader->size - reader->len);

		if (got == 0)
		{
			if (reader->len == 0)
				return false;
			corrupted("The transaction's changes end early.");
		}
		reader->len += got;
	}
	return true;
}

static inline bool
need(MtmChangeReader *reader, size_t n)
{
	return likely(reader->len - reader->pos >= n) || fill(reader, n);
}

MtmChangeReader *
mtm_change_reader_create(MemoryContext context, MtmChangeSource source, void *arg)
{
	MemoryContext own = AllocSetContextCreate(context, "multimaster change reader",
											  ALLOCSET_DEFAULT_SIZES);
	MtmChangeReader *reader = MemoryContextAllocZero(own, sizeof(*reader));

	reader->context = own;
	reader->source = source;
	reader->arg = arg;
	reader->size = FIRST_BUFFER_BYTES;
	reader->buf = MemoryContextAlloc(own, reader->size);
	return reader;
}

void
mtm_change_reader_restart(MtmChangeReader *reader, void *arg)
{
	reader->arg = arg;
	reader->len = reader->pos = 0;
	reader->n_relations = 0;
}

void
mtm_change_reader_free(MtmChangeReader *reader)
{
	MemoryContextDelete(reader->context);
}

/* The rest of the record.  In the reader's context */
static MtmChangeRelation *
new_relation(MtmChangeReader *reader, Body *body)
{
	MtmChangeRelation *rel = palloc0(sizeof(*rel));
	size_t		len = body->end - body->p;
	const char *bytes = memcpy(palloc(len), body->p, len);
	uint32		natts;

	*body = (Body) {bytes, bytes + len};
	rel->nspname = get_string(body);
	rel->relname = get_string(body);
	rel->whole_row = get_flag(body);
	natts = get_count(body);
	if (natts > MaxTupleAttributeNumber)
		corrupted("A relation has too many columns.");
	rel->natts = natts;
	rel->attname = palloc(sizeof(*rel->attname) * Max(natts, 1));
	rel->key = palloc(sizeof(*rel->key) * Max(natts, 1));
	for (uint32 i = 0; i < natts; i++)
	{
		rel->attname[i] = get_string(body);
		rel->key[i] = get_flag(body);
	}

	if ((int) natts > reader->max_values || reader->old_values == NULL)
	{
		reader->max_values = Max(natts, 32);
		reader->old_values = palloc(sizeof(MtmChangeValue) * reader->max_values);
		reader->new_values = palloc(sizeof(MtmChangeValue) * reader->max_values);
	}
	if (reader->n_known < KNOWN_RELATIONS)
		reader->known[reader->n_known++] = (Declaration) {rel, bytes, len};
	return rel;
}

/* The rest of the record, if that has come before; else NULL */
static MtmChangeRelation *
known_relation(const MtmChangeReader *reader, Body *body)
{
	for (int i = 0; i < reader->n_known; i++)
	{
		const Declaration *known = &reader->known[i];

		if (known->len == (size_t) (body->end - body->p) && memcmp(known->bytes, body->p, known->len) == 0)
		{
			body->p = body->end;
			return known->rel;
		}
	}
	return NULL;
}

static void
read_relation(MtmChangeReader *reader, Body *body)
{
	MemoryContext old = MemoryContextSwitchTo(reader->context);
	MtmChangeRelation *rel;

	if (get_number(body) != reader->n_relations)
		corrupted("A relation is declared out of order.");
	rel = known_relation(reader, body);
	if (rel == NULL)
		rel = new_relation(reader, body);

	if (reader->n_relations == reader->max_relations)
	{
		reader->max_relations = Max(reader->max_relations * 2, 16);
		if (reader->relations == NULL)
			reader->relations = palloc(sizeof(*reader->relations) * reader->max_relations);
		else
			reader->relations = repalloc_huge(reader->relations,
											  sizeof(*reader->relations) * reader->max_relations);
	}
	reader->relations[reader->n_relations++] = rel;
	MemoryContextSwitchTo(old);
}

static MtmChangeRelation *
get_relation(MtmChangeReader *reader, Body *body)
{
	uint32		number = get_number(body);

	if (number >= reader->n_relations)
		corrupted("A change refers to a relation that was not declared.");
	return reader->relations[number];
}

static void
read_truncate(MtmChangeReader *reader, Body *body, MtmChange *change)
{
	change->restart_seqs = get_flag(body);
	change->n_truncate = get_count(body);
	if ((uint32) change->n_truncate > reader->max_truncate)
	{
		reader->max_truncate = change->n_truncate;
		reader->truncate = MemoryContextAllocHuge(reader->context,
												  sizeof(*reader->truncate) * reader->max_truncate);
	}
	for (int i = 0; i < change->n_truncate; i++)
		reader->truncate[i] = get_relation(reader, body);
	change->truncate = reader->truncate;
}

static void
read_statement(MtmChangeReader *reader, Body *body, MtmChange *change)
{
	change->query = get_string(body);
	change->search_path = get_string(body);
	change->role = get_string(body);
	change->n_settings = get_count(body);
	if ((uint32) change->n_settings * 2 > reader->max_strings)
	{
		reader->max_strings = (uint32) change->n_settings * 2;
		reader->strings = MemoryContextAllocHuge(reader->context,
												 sizeof(*reader->strings) * reader->max_strings);
	}
	change->setting_name = reader->strings;
	change->setting_value = reader->strings + change->n_settings;
	for (int i = 0; i < change->n_settings; i++)
	{
		change->setting_name[i] = get_string(body);
		change->setting_value[i] = get_string(body);
	}
}

static void
read_prepare(MtmChangeReader *reader, Body *body, MtmChange *change)
{
	change->gid = get_string(body);
	change->role = get_string(body);
	change->max_prepared = get_number(body);
	change->n_locked = get_count(body);
	/* there is one such record in a transaction */
	change->locked = MemoryContextAllocHuge(reader->context,
											sizeof(MtmLockedRelation) * Max(change->n_locked, 1));
	for (int i = 0; i < change->n_locked; i++)
	{
		change->locked[i].nspname = get_string(body);
		change->locked[i].relname = get_string(body);
		change->locked[i].modes = get_number(body);
	}
}

static void
read_large_object(Body *body, MtmChange *change)
{
	change->object_op = get_byte(body);
	switch (change->object_op)
	{
		case MTM_LARGE_OBJECT_CREATE:
		case MTM_LARGE_OBJECT_WRITE:
		case MTM_LARGE_OBJECT_TRUNCATE:
		case MTM_LARGE_OBJECT_UNLINK:
			break;
		default:
			corrupted("An operation on a large object is of an unknown kind.");
	}
	change->object = get_number(body);
	change->role = get_string(body);
	change->object_offset = (uint64) get_number(body) << 32;
	change->object_offset |= get_number(body);
	get_rest(body, &change->object_data);
}

/* Makes a copy, because the buffer may move before the row's own record is read */
static const StringInfoData *
read_columns(MtmChangeReader *reader, Body *body)
{
	MemoryContext old = MemoryContextSwitchTo(reader->context);

	if (reader->columns.data == NULL)
		initStringInfo(&reader->columns);
	resetStringInfo(&reader->columns);
	appendBinaryStringInfo(&reader->columns, body->p, body->end - body->p);
	body->p = body->end;
	MemoryContextSwitchTo(old);
	return &reader->columns;
}

bool
mtm_change_read(MtmChangeReader *reader, MtmChange *change)
{
	const StringInfoData *columns = NULL;
	int64		life = 0;
	int64		replaced = 0;

	for (;;)
	{
		const unsigned char *p;
		Body		body;
		uint32		len;

		if (!need(reader, MTM_RECORD_HEADER))
			return false;
		p = (unsigned char *) reader->buf + reader->pos;
		len = p[0] | p[1] << 8 | p[2] << 16 | (uint32) p[3] << 24;
		if (len < 1 || len > MaxAllocSize)
			corrupted("A record has an impossible length.");
		(void) need(reader, (size_t) len + 4);

		body.p = reader->buf + reader->pos + MTM_RECORD_HEADER;
		body.end = reader->buf + reader->pos + 4 + len;
		memset(change, 0, sizeof(*change));
		change->kind = (unsigned char) reader->buf[reader->pos + 4];
		change->columns = columns;
		change->life = life;
		change->replaced = replaced;
		reader->pos += (size_t) len + 4;
		if ((int) change->kind == MTM_CHANGE_COLUMNS)
		{
			columns = read_columns(reader, &body);
			continue;
		}

		switch (change->kind)
		{
			case MTM_CHANGE_RELATION:
				read_relation(reader, &body);
				break;
			case MTM_CHANGE_INSERT:
				change->rel = get_relation(reader, &body);
				get_values(&body, reader->new_values, change->rel->natts);
				change->new_values = reader->new_values;
				break;
			case MTM_CHANGE_UPDATE:
				change->rel = get_relation(reader, &body);
				change->has_old = get_flag(&body);
				if (change->has_old)
				{
					get_values(&body, reader->old_values, change->rel->natts);
					change->old_values = reader->old_values;
				}
				get_values(&body, reader->new_values, change->rel->natts);
				change->new_values = reader->new_values;
				get_checksum(&body, change);
				break;
			case MTM_CHANGE_DELETE:
				change->rel = get_relation(reader, &body);
				change->has_old = true;
				get_values(&body, reader->old_values, change->rel->natts);
				change->old_values = reader->old_values;
				change->moved = body.p < body.end && get_flag(&body);
				get_checksum(&body, change);
				break;
			case MTM_CHANGE_REPAIR:
				change->rel = get_relation(reader, &body);
				change->copies = get_number(&body);
				if (change->copies > 1 && !change->rel->whole_row)
					corrupted("A repair asks for several rows with one key.");
				get_values(&body, reader->new_values, change->rel->natts);
				change->new_values = reader->new_values;
				break;
			case MTM_CHANGE_SURVIVOR:
				change->rel = get_relation(reader, &body);
				change->has_old = true;
				get_values(&body, reader->old_values, change->rel->natts);
				change->old_values = reader->old_values;
				get_values(&body, reader->new_values, change->rel->natts);
				change->new_values = reader->new_values;
				break;
			case MTM_CHANGE_LOCK:
				change->rel = get_relation(reader, &body);
				change->lock_mode = get_byte(&body);
				if (change->lock_mode > LockTupleExclusive)
					corrupted("A row lock has an unknown mode.");
				change->has_old = true;
				get_values(&body, reader->old_values, change->rel->natts);
				change->old_values = reader->old_values;
				break;
			case MTM_CHANGE_TRUNCATE:
				read_truncate(reader, &body, change);
				break;
			case MTM_CHANGE_DDL:
				read_statement(reader, &body, change);
				break;
			case MTM_CHANGE_LARGE_OBJECT:
				read_large_object(&body, change);
				break;
			case MTM_CHANGE_MESSAGE:
				change->prefix = get_string(&body);
				get_rest(&body, &change->message);
				break;
			case MTM_CHANGE_SEEN:
				get_rest(&body, &change->message);
				break;
			case MTM_CHANGE_PREPARE:
				read_prepare(reader, &body, change);
				break;
			case MTM_CHANGE_VERSION:
				body.p += Min(body.end - body.p, (ptrdiff_t) sizeof(uint32));
				life = get_int64(&body);
				replaced = get_int64(&body);
				break;
			case MTM_CHANGE_FINISH:
				change->gid = get_string(&body);
				change->commit = get_flag(&body);
				break;
			default:
				corrupted("A record is of an unknown kind.");
		}
		if (body.p != body.end)
			corrupted("A record is longer than its contents.");
		if (change->kind != MTM_CHANGE_RELATION && change->kind != MTM_CHANGE_VERSION)
			return true;
	}
}

static void
wrong_type(Form_pg_attribute att)
{
	ereport(ERROR,
			(errcode(ERRCODE_DATATYPE_MISMATCH),
			 errmsg("column \"%s\" has a different type here than on the origin node",
					NameStr(att->attname)),
			 errdetail("Its type here is %s.", format_type_be(att->atttypid))));
}

/* The datum of which this is the image */
static Datum
read_image(const char *data, uint32 len, Form_pg_attribute att)
{
	union
	{
		char		bytes[sizeof(Datum)];
		Datum		align;
	}			image;
	char	   *copy;

	if (att->attlen == -1)
	{
		if (len > MaxAllocSize - VARHDRSZ)
			wrong_type(att);
		copy = palloc(len + VARHDRSZ);
		SET_VARSIZE(copy, len + VARHDRSZ);
		memcpy(VARDATA(copy), data, len);
		return PointerGetDatum(copy);
	}
	if (att->attlen < 0 || len != (uint32) att->attlen)
		wrong_type(att);
	if (att->attbyval)
	{
		/* with a constant length it is no call */
		if (len == sizeof(Datum))
			memcpy(image.bytes, data, sizeof(Datum));
		else if (len == sizeof(int32))
			memcpy(image.bytes, data, sizeof(int32));
		else
			memcpy(image.bytes, data, len);
		return fetch_att(image.bytes, true, att->attlen);
	}
	copy = palloc(len);
	memcpy(copy, data, len);
	return PointerGetDatum(copy);
}

static Datum
read_compressed(const char *data, uint32 len, Form_pg_attribute att)
{
	char	   *v;

	if (att->attlen != -1 || len < VARHDRSZ_COMPRESSED - VARHDRSZ || len > MaxAllocSize - VARHDRSZ)
		wrong_type(att);
	v = palloc(len + VARHDRSZ);
	SET_VARSIZE_COMPRESSED(v, len + VARHDRSZ);
	memcpy(VARDATA(v), data, len);
	return PointerGetDatum(v);
}

static Datum
read_text(char *text, Form_pg_attribute att, MtmFormat format)
{
	int			level = (format == MTM_FORMAT_TEXT_SETTINGS) ? mtm_text_settings_begin() : 0;
	Datum		datum = mtm_accepted_input(att->atttypid, att->atttypmod, text);

	mtm_text_settings_end(level);
	return datum;
}

/* Is the error one of a name that means nothing here, or more than one thing? */
static bool
is_unknown_name(int sqlerrcode)
{
	switch (sqlerrcode)
	{
		case ERRCODE_UNDEFINED_TABLE:
		case ERRCODE_UNDEFINED_OBJECT:
		case ERRCODE_UNDEFINED_FUNCTION:
		case ERRCODE_AMBIGUOUS_FUNCTION:
		case ERRCODE_UNDEFINED_SCHEMA:
			return true;
		default:
			return false;
	}
}

/* What there is for where the name cannot be read */
static Datum
read_without_name(const char *data, uint32 len, Form_pg_attribute att, MtmFormat format)
{
	if (getBaseType(att->atttypid) >= FirstNormalObjectId)
		return read_text(pnstrdup(data, len), att, format);
	return read_image(data, len, att);
}

/*
 * Whoever has a name need not have rights on the schema.  The input functions that run
 * here are those of superusers.
 */
static Datum
read_name(const MtmChangeValue *value, Form_pg_attribute att, MtmFormat format)
{
	MemoryContext context = CurrentMemoryContext;
	ResourceOwner owner = CurrentResourceOwner;
	char	   *text = pnstrdup(value->data, value->len);
	uint32		text_len = strlen(text) + 1;
	volatile Datum datum = (Datum) 0;
	Oid			user;
	int			sec_context;

	if (text_len > value->len)
		corrupted("A name has no end.");
	BeginInternalSubTransaction(NULL);
	MemoryContextSwitchTo(context);
	GetUserIdAndSecContext(&user, &sec_context);
	SetUserIdAndSecContext(BOOTSTRAP_SUPERUSERID, sec_context);
	PG_TRY();
	{
		datum = read_text(text, att, format);
		SetUserIdAndSecContext(user, sec_context);
		ReleaseCurrentSubTransaction();
	}
	PG_CATCH();
	{
		if (!is_unknown_name(geterrcode()))
			PG_RE_THROW();
		MemoryContextSwitchTo(context);
		FlushErrorState();
		RollbackAndReleaseCurrentSubTransaction();
		MemoryContextSwitchTo(context);
		datum = read_without_name(value->data + text_len, value->len - text_len, att, format);
	}
	PG_END_TRY();
	MemoryContextSwitchTo(context);
	CurrentResourceOwner = owner;
	pfree(text);
	return datum;
}

static Datum
read_packed_name(Oid type, const char *data, uint32 len)
{
	MtmChangeValue value = {MTM_VALUE_NAME, len, data};
	FormData_pg_attribute att = {.atttypid = type,.atttypmod = -1};

	get_typlenbyval(type, &att.attlen, &att.attbyval);
	return read_name(&value, &att, MTM_FORMAT_TEXT_SETTINGS);
}

static Datum
read_packed(const MtmChangeValue *value, Form_pg_attribute att)
{
	int			level = mtm_text_settings_begin();
	Datum		datum = mtm_value_unpack(att->atttypid, value->data, value->len, read_packed_name);

	mtm_text_settings_end(level);
	return datum;
}

Datum
mtm_change_datum(const MtmChangeValue *value, Form_pg_attribute att, bool *isnull)
{
	MtmFormat	format;
	bool		is_text;

	*isnull = (value->kind == MTM_VALUE_NULL);
	if (*isnull)
		return (Datum) 0;

	format = mtm_type_format(att->atttypid);
	is_text = (format == MTM_FORMAT_TEXT || format == MTM_FORMAT_TEXT_SETTINGS);
	switch (value->kind)
	{
		case MTM_VALUE_BINARY:
			if (is_text)
				wrong_type(att);
			return read_image(value->data, value->len, att);
		case MTM_VALUE_COMPRESSED:
			if (is_text)
				wrong_type(att);
			return read_compressed(value->data, value->len, att);
		case MTM_VALUE_TEXT:
			if (!is_text)
				wrong_type(att);
			return read_text(pnstrdup(value->data, value->len), att, format);
		case MTM_VALUE_NAME:
			if (!is_text)
				wrong_type(att);
			return read_name(value, att, format);
		case MTM_VALUE_PACKED:
			if (!is_text)
				wrong_type(att);
			return read_packed(value, att);
		default:
			elog(ERROR, "column \"%s\" has no value in this change", NameStr(att->attname));
	}
	return (Datum) 0;			/* keep compiler quiet */
}
