/*-------------------------------------------------------------------------
 *
 * rejection.c
 *		The error that a client gets when the leader rejects its transaction.
 *
 *-------------------------------------------------------------------------
 */
#include "postgres.h"

#include "utils/lsyscache.h"

#include "base/node/node.h"
#include "capture/writeset/capture.h"
#include "commands/database/database.h"
#include "locks/manager/lock.h"
#include "locks/serializable/serial.h"
#include "commit_private.h"

uint8
mtm_strongest_mode(const struct cert_key *keys, unsigned n_keys, uint64 hash)
{
	uint8		mode = CERT_KEY_SHARE;

	for (unsigned i = 0; i < n_keys; i++)
	{
		if (keys[i].hash == hash)
			mode = Max(mode, keys[i].mode);
	}
	return mode;
}

void
mtm_raise_read_lease_lost(void)
{
	mtm_count_abort(MTM_ABORT_CERTIFICATION);
	ereport(ERROR,
			(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
			 errmsg("could not serialize access because this node lost its read lease"),
			 errdetail("The node did not respond to the leader for a while, so the transaction may have read outdated rows."),
			 errhint("The transaction might succeed if retried.")));
}

void
mtm_raise_rejection(const MtmTxnSlot *slot, const struct cert_key *keys, unsigned n_keys)
{
	Oid			relid = InvalidOid;

	if (slot->reject_reason == WIRE_REJECT_CONFLICT && slot->reject_hash == order_seat_key(mtm_my_id()))
		mtm_raise_read_lease_lost();
	if (slot->reject_reason == WIRE_REJECT_READS)
		mtm_serial_raise_conflict(slot->reject_hash, slot->reject_index);
	if (slot->reject_reason == WIRE_REJECT_CONFLICT || slot->reject_reason == WIRE_REJECT_FENCED)
	{
		mtm_two_phase_rejected(slot->reject_hash);
		relid = mtm_writeset_key_relation(slot->reject_hash);
	}

	if (slot->reject_reason == WIRE_REJECT_TOO_OLD)
	{
		mtm_count_abort(MTM_ABORT_TOO_OLD);
		ereport(ERROR,
				(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
				 errmsg("could not serialize access due to concurrent update on another node"),
				 errdetail("The leader no longer remembers all changes since this transaction began."),
				 errhint("The transaction might succeed if retried.  Consider raising multimaster.max_log_size and multimaster.certification_memory.")));
	}
	if (slot->reject_reason == WIRE_REJECT_MALFORMED)
		ereport(ERROR,
				(errcode(ERRCODE_INTERNAL_ERROR),
				 errmsg("the leader could not read this transaction's log entry"),
				 errdetail("The transaction was not committed on any node.")));

	if (slot->reject_reason == WIRE_REJECT_CONFLICT && cert_is_definitions(slot->reject_hash))
		mtm_past_ddl_raise_rows(relid, slot->reject_index);
	mtm_count_abort(MTM_ABORT_CERTIFICATION);
	mtm_count_conflict(relid, MTM_ABORT_CERTIFICATION);
	if (slot->reject_reason == WIRE_REJECT_FENCED)
		ereport(ERROR,
				(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
				 errmsg("could not serialize access due to a DDL statement on another node"),
				 OidIsValid(relid) && get_rel_name(relid) != NULL ?
				 errdetail("A transaction of node %d is changing the definition of table \"%s\".",
						   (int) slot->reject_index, get_rel_name(relid)) :
				 errdetail("A transaction of node %d is changing the definition of a table that was written.",
						   (int) slot->reject_index),
				 errhint("The transaction might succeed if retried.")));
	mtm_hot_row_rejected(relid, slot->reject_hash, mtm_strongest_mode(keys, n_keys, slot->reject_hash));
	if (OidIsValid(relid) && get_rel_name(relid) != NULL)
		ereport(ERROR,
				(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
				 errmsg("could not serialize access due to concurrent update on another node"),
				 errdetail("A row of table \"%s\" conflicts with a transaction that committed first (log entry %llu).",
						   get_rel_name(relid), (unsigned long long) slot->reject_index),
				 errhint("The transaction might succeed if retried.")));
	ereport(ERROR,
			(errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
			 errmsg("could not serialize access due to concurrent update on another node"),
			 (slot->reject_hash == MTM_KEY_DDL || mtm_db_is_roles_key(slot->reject_hash)) && mtm_key_set_has_ddl() ?
			 errdetail("This transaction's DDL conflicts with the DDL or the prepared transaction in log entry %llu.",
					   (unsigned long long) slot->reject_index) :
			 errdetail("A row conflicts with a transaction that committed first (log entry %llu).",
					   (unsigned long long) slot->reject_index),
			 errhint("The transaction might succeed if retried.")));
}
