/*-------------------------------------------------------------------------
 *
 * views.c
 *		What PostgreSQL's views show of failover slots, and the view mtm.slots.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "catalog/namespace.h"
#include "executor/spi.h"
#include "funcapi.h"
#include "utils/builtins.h"
#include "utils/lsyscache.h"
#include "utils/pg_lsn.h"

#include "base/compat/row.h"
#include "slots_private.h"

PG_FUNCTION_INFO_V1(mtm_get_slots);

static void
set_column(TupleTableSlot *row, const char *name, Datum value, bool is_null)
{
	const int	column = SPI_fnumber(row->tts_tupleDescriptor, name) - 1;

	Assert(column >= 0);
	row->tts_values[column] = value;
	row->tts_isnull[column] = is_null;
}

/* A null value means that the slot is invalid, or that the user may not see it */
static void
set_position(TupleTableSlot *row, const char *name, uint64 index)
{
	if (!slot_attisnull(row, SPI_fnumber(row->tts_tupleDescriptor, name)))
		set_column(row, name, LSNGetDatum(POSITION_AFTER(index)), index == 0);
}

/* Keeps the distance from the current position, which is what lag queries compute */
static void
shift_lsn(TupleTableSlot *row, const char *name)
{
	bool		is_null;
	const XLogRecPtr lsn = DatumGetLSN(slot_getattr(row, SPI_fnumber(row->tts_tupleDescriptor, name), &is_null));

	set_column(row, name, LSNGetDatum(POSITION_AFTER(mtm_turn_applied()) - (GetXLogWriteRecPtr() - lsn)), is_null);
}

/* For a function that materializes its result */
static Datum
edit_rows(FunctionCallInfo fcinfo, PGFunction original, void (*edit) (TupleTableSlot *row, MtmShown shown))
{
	const MtmShown shown = mtm_shown_to(fcinfo);
	ReturnSetInfo *result = (ReturnSetInfo *) fcinfo->resultinfo;
	Tuplestorestate *rows;
	TupleTableSlot *row;

	(void) original(fcinfo);
	rows = result->setResult;
	row = MakeSingleTupleTableSlot(result->setDesc, &TTSOpsMinimalTuple);
	InitMaterializedSRF(fcinfo, 0);
	while (tuplestore_gettupleslot(rows, true, false, row))
	{
		slot_getallattrs(row);
		edit(row, shown);
		tuplestore_putvalues(result->setResult, result->setDesc, row->tts_values, row->tts_isnull);
	}
	ExecDropSingleTupleTableSlot(row);
	tuplestore_end(rows);
	return (Datum) 0;
}

static void
edit_slot(TupleTableSlot *row, MtmShown shown)
{
	const char *name = NameStr(*DatumGetName(row->tts_values[0]));
	const bool	is_reserve = strcmp(name, MTM_RESERVE_SLOT) == 0;
	const bool	is_physical = slot_attisnull(row, SPI_fnumber(row->tts_tupleDescriptor, "datoid"));
	MtmSlot		slot;
	MtmSlotUse	use;

	if ((is_reserve || is_physical) && shown == SHOWN_TO_CONSUMER)
	{
		shift_lsn(row, "restart_lsn");
		shift_lsn(row, "confirmed_flush_lsn");
	}
	if (is_reserve)
	{
		const int	pid = mtm_slots_worker_pid();

		set_column(row, "active", BoolGetDatum(true), false);
		set_column(row, "active_pid", Int32GetDatum(pid), pid == 0);
	}
	if (!mtm_slot_describe(name, &slot, &use))
		return;
	if (mtm_slot_is_active_elsewhere(&slot))
		set_column(row, "active", BoolGetDatum(true), false);
	if (slot.cluster != mtm_cluster_id())
		set_column(row, "wal_status", CStringGetTextDatum("lost"), false);
	if (slot.confirmed != 0 && shown >= SHOWN_POSITIONS)
	{
		set_position(row, "restart_lsn", slot.confirmed);
		set_position(row, "confirmed_flush_lsn", slot.confirmed);
	}
}

/* pg_replication_slots */
Datum
mtm_slots_show_slots(FunctionCallInfo fcinfo, PGFunction original)
{
	mtm_tool_refuse_slot_sync();
	return edit_rows(fcinfo, original, edit_slot);
}

static void
edit_sender(TupleTableSlot *row, MtmShown shown)
{
	static const char *const columns[] = {"sent_lsn", "write_lsn", "flush_lsn", "replay_lsn"};
	const MtmSlotUse use = mtm_slot_use_of_sender(DatumGetInt32(row->tts_values[0]));

	for (int i = 0; i < lengthof(columns) && use.sender_pid != 0 && shown >= SHOWN_POSITIONS; i++)
		set_position(row, columns[i], use.progress[i]);
}

/* pg_stat_replication */
Datum
mtm_slots_show_senders(FunctionCallInfo fcinfo, PGFunction original)
{
	return edit_rows(fcinfo, original, edit_sender);
}

/* pg_publication_tables.  A subscriber would try to copy the extension's tables, whose changes a failover slot does not send. */
Datum
mtm_slots_show_published(FunctionCallInfo fcinfo, PGFunction original)
{
	const Oid	hidden = !mtm_local_slots && mtm_my_id() != 0 && mtm_db_is_replicated() ? get_namespace_oid("mtm", true) : InvalidOid;
	Datum		row;
	bool		is_null;

	do
		row = original(fcinfo);
	while (((ReturnSetInfo *) fcinfo->resultinfo)->isDone == ExprMultipleResult && OidIsValid(hidden) &&
		   get_rel_namespace(DatumGetObjectId(GetAttributeByName(mtm_datum_row(row), "relid", &is_null))) == hidden);
	return row;
}

Datum
mtm_get_slots(PG_FUNCTION_ARGS)
{
	MtmRow		row;
	ListCell   *lc;

	mtm_rows_begin(&row, fcinfo);
	foreach(lc, mtm_slots_list())
	{
		const MtmSlot *slot = lfirst(lc);
		int			nodes[MTM_MAX_NODES];
		int			n = 0;

		for (int id = 1; id <= MTM_MAX_NODES; id++)
		{
			if (slot->nodes & (1U << id))
				nodes[n++] = id;
		}
		mtm_row_text(&row, "slot_name", NameStr(slot->name));
		mtm_row_text(&row, "database", NameStr(slot->database_name));
		mtm_row_text(&row, "plugin", NameStr(slot->plugin));
		mtm_row_int(&row, "owner_node", slot->owner);
		mtm_row_bool(&row, "active", slot->active);
		mtm_row_set(&row, "confirmed_position", LSNGetDatum(POSITION_AFTER(slot->confirmed)));
		if (slot->retained_bytes >= 0)
		{
			mtm_row_bigint(&row, "lag_bytes", slot->lag_bytes);
			mtm_row_bigint(&row, "retained_bytes", slot->retained_bytes);
		}
		mtm_row_ints(&row, "nodes", nodes, n);
		mtm_rows_add(&row);
	}
	return (Datum) 0;
}
