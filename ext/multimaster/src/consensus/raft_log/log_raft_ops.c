/*-------------------------------------------------------------------------
 *
 * log_raft_ops.c
 *		What the Raft core may ask about the log.
 *
 *-------------------------------------------------------------------------
 */
#include "log_store.h"

static uint64_t
op_term(void *log, uint64_t index)
{
	return log_term(log, index);
}

static uint64_t
op_first(void *log)
{
	return log_first(log);
}

static uint64_t
op_last(void *log)
{
	return log_last(log);
}

static bool
op_config_at(void *log, uint64_t index, struct raft_config *config, uint64_t *config_index)
{
	const void *payload;
	uint32_t	len;

	return log_config_at(log, index, &payload, &len, config_index) &&
		raft_config_decode(config, payload, len) > 0;
}

const struct raft_log_ops log_store_raft_ops = {
	.term = op_term,
	.first = op_first,
	.last = op_last,
	.config_at = op_config_at
};
