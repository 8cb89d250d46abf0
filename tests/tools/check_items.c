/*-------------------------------------------------------------------------
 *
 * check_items.c
 *		What single reads, single transactions and the end states tell.
 *
 * The order of a key's appends is the longest list that was read of it: of
 * any two right reads of a key one is a prefix of the other.  A read is
 * compared with the longest list so far; only what it adds to it has to be
 * looked at, so the work is linear in the size of the history.
 *
 *-------------------------------------------------------------------------
 */
#include "check.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

bool
finding(struct findings *findings, const char *kind, const char *suffix)
{
	char		name[sizeof findings->kinds[0].name];
	size_t		i = 0;

	snprintf(name, sizeof name, "%s%s", kind, suffix);
	while (i < findings->kind_count && strcmp(findings->kinds[i].name, name) != 0)
		i++;
	if (i == MAX_KINDS)
		die("too many kinds of anomalies");
	if (i == findings->kind_count)
	{
		strcpy(findings->kinds[i].name, name);
		findings->kind_count++;
	}
	if (findings->kinds[i].count++ >= findings->max_printed)
		return false;
	printf("%s: ", name);
	return true;
}

static void
print_list(const struct history *history, size_t list, size_t len)
{
	const size_t shown = 12;
	size_t		i = len > shown ? len - shown : 0;

	fputs(i > 0 ? "[.." : "[", stdout);
	for (; i < len; i++)
		printf("%s%" PRId64, i > 0 ? " " : "", history->elements[list + i]);
	fputs("]", stdout);
}

static void
print_txn(const struct history *history, size_t number)
{
	const struct hist_txn *txn = &history->txns[number];

	if (txn->is_final)
		printf("the end state of node %" PRId64 " (line %zu)", txn->node, txn->line);
	else
		printf("T%zu (session %" PRId64 ", node %" PRId64 ")", txn->line, txn->session, txn->node);
}

/* How many elements at the end of the read are the transaction's own */
static size_t
own_suffix(const struct history *history, size_t txn, const struct hist_op *read)
{
	size_t		own = 0;

	while (own < read->list_len)
	{
		const struct hist_value *value =
			history_writer(history, read->key, history->elements[read->list + read->list_len - 1 - own]);

		if (value == NULL || value->txn != txn)
			break;
		own++;
	}
	return own;
}

/*
 * Looks at the elements of a read from the given position on; false when the
 * list can't be taken for the order of the appends.
 */
static bool
check_elements(const struct history *history, size_t txn, const struct hist_op *read,
			   size_t from, struct findings *findings)
{
	int64_t		name = history->keys[read->key].name;
	struct map	seen = {0};
	bool		usable = true;

	for (size_t i = 0; i < read->list_len; i++)
	{
		int64_t		element = history->elements[read->list + i];
		const struct hist_value *value = history_writer(history, read->key, element);

		if (map_add(&seen, element, 0, i) != i)
		{
			if (finding(findings, "duplicate", ""))
			{
				print_txn(history, txn);
				printf(" read %" PRId64 " twice in key %" PRId64 ": ", element, name);
				print_list(history, read->list, read->list_len);
				putchar('\n');
			}
			usable = false;
		}
		else if (i < from)
			continue;
		else if (value == NULL)
		{
			if (finding(findings, "garbage-read", ""))
			{
				print_txn(history, txn);
				printf(" read %" PRId64 " in key %" PRId64 ", which nobody appended\n", element, name);
			}
			usable = false;
		}
		else if (history->txns[value->txn].outcome == HIST_FAIL &&
				 finding(findings, "G1a", ""))
		{
			print_txn(history, txn);
			printf(" read %" PRId64 " in key %" PRId64 ", the append of ", element, name);
			print_txn(history, value->txn);
			printf(", which had failed\n");
		}
	}
	map_free(&seen);
	return usable;
}

/* Compares a read with the key's longest list, which it may become. */
static void
check_order(struct history *history, size_t txn, const struct hist_op *read,
			struct findings *findings)
{
	struct hist_key *key = &history->keys[read->key];
	size_t		common = read->list_len < key->longest_len ? read->list_len : key->longest_len;

	if (common > 0 &&
		memcmp(&history->elements[read->list], &history->elements[key->longest],
			   common * sizeof *history->elements) != 0)
	{
		if (check_elements(history, txn, read, 0, findings))
		{
			key->broken = true;
			if (finding(findings, "incompatible-order", ""))
			{
				printf("key %" PRId64 " was ", key->name);
				print_list(history, read->list, read->list_len);
				printf(" for ");
				print_txn(history, txn);
				printf(", but ");
				print_list(history, key->longest, key->longest_len);
				printf(" for ");
				print_txn(history, key->longest_txn);
				putchar('\n');
			}
		}
	}
	else if (read->list_len > key->longest_len &&
			 check_elements(history, txn, read, key->longest_len, findings))
	{
		key->longest = read->list;
		key->longest_len = read->list_len;
		key->longest_txn = txn;
	}
}

static void
check_intermediate(const struct history *history, size_t txn, const struct hist_op *read,
				   struct findings *findings)
{
	size_t		len = read->list_len - own_suffix(history, txn, read);
	const struct hist_value *value;

	if (len == 0)
		return;
	value = history_writer(history, read->key, history->elements[read->list + len - 1]);
	if (value != NULL && !value->is_last && finding(findings, "G1b", ""))
	{
		print_txn(history, txn);
		printf(" read key %" PRId64 " up to %" PRId64 ", but ",
			   history->keys[read->key].name, value->value);
		print_txn(history, value->txn);
		printf(" appended more to it after that\n");
	}
}

/*
 * Does the read show what the transaction itself did and saw before?  Own
 * appends must be at the end; under repeatable read the rest must be what an
 * earlier read of the same transaction showed.
 */
static void
check_internal(const struct history *history, size_t number, size_t op_number,
			   enum check_level level, struct findings *findings)
{
	const struct hist_txn *txn = &history->txns[number];
	const struct hist_op *read = &history->ops[op_number];
	const struct hist_op *earlier = NULL;
	size_t		expected = read->list_len;	/* position, going backwards */
	bool		wrong = false;

	for (size_t i = op_number; i-- > txn->first_op && earlier == NULL && !wrong;)
	{
		const struct hist_op *op = &history->ops[i];

		if (op->key != read->key)
			continue;
		if (!op->is_append)
			earlier = op;
		else if (expected == 0 || history->elements[read->list + --expected] != op->value)
			wrong = true;
	}
	if (!wrong && level >= LEVEL_REPEATABLE_READ && earlier != NULL)
		wrong = expected != earlier->list_len ||
			(expected > 0 &&
			 memcmp(&history->elements[read->list], &history->elements[earlier->list],
					expected * sizeof *history->elements) != 0);
	if (wrong && finding(findings, "internal", ""))
	{
		print_txn(history, number);
		printf(" read key %" PRId64 " as ", history->keys[read->key].name);
		print_list(history, read->list, read->list_len);
		printf(", which contradicts its own earlier operations");
		if (earlier != NULL)
		{
			printf(" (it had read ");
			print_list(history, earlier->list, earlier->list_len);
			putchar(')');
		}
		putchar('\n');
	}
}

static bool
appends_to(const struct history *history, const struct hist_txn *txn, size_t key, size_t from)
{
	for (size_t i = from; i < txn->first_op + txn->op_count; i++)
		if (history->ops[i].is_append && history->ops[i].key == key)
			return true;
	return false;
}

/*
 * Two transactions that read the same state of a key and both append to it.
 * States of one key are told apart by their length.
 */
static void
check_lost_updates(const struct history *history, struct findings *findings)
{
	struct map	readers = {0};

	for (size_t t = 0; t < history->txn_count; t++)
	{
		const struct hist_txn *txn = &history->txns[t];

		if (txn->outcome != HIST_OK || txn->is_final)
			continue;
		for (size_t i = txn->first_op; i < txn->first_op + txn->op_count; i++)
		{
			const struct hist_op *read = &history->ops[i];
			size_t		other;

			if (read->is_append || history->keys[read->key].broken ||
				own_suffix(history, t, read) > 0 ||
				!appends_to(history, txn, read->key, i + 1))
				continue;
			other = map_add(&readers, (int64_t) read->key, (int64_t) read->list_len, t);
			if (other != t && finding(findings, "lost-update", ""))
			{
				print_txn(history, other);
				printf(" and ");
				print_txn(history, t);
				printf(" both read key %" PRId64 " as ", history->keys[read->key].name);
				print_list(history, read->list, read->list_len);
				printf(" and both appended to it\n");
			}
		}
	}
	map_free(&readers);
}

/*
 * ------------------------------------------------------------------------
 * End states
 * ------------------------------------------------------------------------
 */

/* Reads of one node's end state, by key; NULL where the key isn't there */
struct end_state
{
	size_t		txn;
	const struct hist_op **reads;
};

static struct end_state *
get_end_states(const struct history *history, size_t *count)
{
	struct end_state *states = NULL;
	size_t		room = 0;
	struct map	nodes = {0};

	*count = 0;
	for (size_t t = 0; t < history->txn_count; t++)
	{
		const struct hist_txn *txn = &history->txns[t];
		struct end_state *state;

		if (!txn->is_final)
			continue;
		if (map_add(&nodes, txn->node, 0, t) != t)
			die("malformed history: two end states of node %" PRId64, txn->node);
		state = VEC_PUSH(states, *count, room);
		state->txn = t;
		state->reads = xcalloc(history->key_count, sizeof *state->reads);
		for (size_t i = txn->first_op; i < txn->first_op + txn->op_count; i++)
			if (state->reads[history->ops[i].key] != NULL)
				die("malformed history: line %zu reads key %" PRId64 " twice", txn->line,
					history->keys[history->ops[i].key].name);
			else
				state->reads[history->ops[i].key] = &history->ops[i];
	}
	map_free(&nodes);
	return states;
}

static size_t
state_len(const struct end_state *state, size_t key)
{
	return state->reads[key] == NULL ? 0 : state->reads[key]->list_len;
}

static bool
states_equal(const struct history *history, const struct end_state *a,
			 const struct end_state *b, size_t key)
{
	size_t		len = state_len(a, key);

	return len == state_len(b, key) &&
		(len == 0 ||
		 memcmp(&history->elements[a->reads[key]->list],
				&history->elements[b->reads[key]->list],
				len * sizeof *history->elements) == 0);
}

static void
check_divergence(const struct history *history, const struct end_state *states, size_t count,
				 struct findings *findings)
{
	for (size_t k = 0; k < history->key_count; k++)
		for (size_t n = 1; n < count; n++)
			if (!states_equal(history, &states[0], &states[n], k) &&
				finding(findings, "divergence", ""))
			{
				printf("key %" PRId64 " is ", history->keys[k].name);
				for (size_t i = 0; i <= n; i += n)
				{
					if (state_len(&states[i], k) == 0)
						fputs("[]", stdout);
					else
						print_list(history, states[i].reads[k]->list, states[i].reads[k]->list_len);
					printf(" on node %" PRId64 "%s", history->txns[states[i].txn].node,
						   i == 0 ? ", but " : "\n");
				}
			}
}

static void
report_lost(const struct history *history, const struct hist_value *value, const char *kind,
			const char *what, struct findings *findings)
{
	if (!finding(findings, kind, ""))
		return;
	print_txn(history, value->txn);
	printf(" %s %" PRId64 " to key %" PRId64 ", which no node has at the end\n", what, value->value,
		   history->keys[value->key].name);
}

static void
check_partial(const struct history *history, const bool *is_kept, struct findings *findings)
{
	for (size_t t = 0; t < history->txn_count; t++)
	{
		const struct hist_txn *txn = &history->txns[t];
		size_t		kept = 0;
		size_t		appends = 0;

		if (txn->outcome != HIST_INFO)
			continue;
		for (size_t i = txn->first_op; i < txn->first_op + txn->op_count; i++)
			if (history->ops[i].is_append)
			{
				appends++;
				kept += is_kept[map_get(&history->value_index, (int64_t) history->ops[i].key,
										history->ops[i].value)];
			}
		if (kept > 0 && kept < appends && finding(findings, "partial-transaction", ""))
		{
			print_txn(history, t);
			printf(" appended %zu values, of which %zu are there at the end\n", appends, kept);
		}
	}
}

static void
check_durability(const struct history *history, const struct end_state *states, size_t count,
				 struct findings *findings)
{
	bool	   *is_kept = xcalloc(history->value_count, sizeof *is_kept);
	bool	   *is_observed = xcalloc(history->value_count, sizeof *is_observed);

	for (size_t k = 0; k < history->key_count; k++)
	{
		for (size_t n = 0; n < count; n++)
			for (size_t i = 0; i < state_len(&states[n], k); i++)
			{
				size_t		v = map_get(&history->value_index, (int64_t) k,
										history->elements[states[n].reads[k]->list + i]);

				if (v != MAP_NONE)
					is_kept[v] = true;
			}
		for (size_t i = 0; i < history->keys[k].longest_len; i++)
			is_observed[map_get(&history->value_index, (int64_t) k,
								history->elements[history->keys[k].longest + i])] = true;
	}
	for (size_t v = 0; v < history->value_count; v++)
	{
		const struct hist_value *value = &history->values[v];
		enum hist_outcome outcome = history->txns[value->txn].outcome;

		if (is_kept[v])
			continue;
		if (outcome == HIST_OK)
			report_lost(history, value, "lost-acknowledged-write", "was told ok when it appended",
						findings);
		else if (outcome == HIST_INFO && is_observed[v])
			report_lost(history, value, "lost-observed-write",
						"(outcome unknown, but somebody read it) appended", findings);
	}
	check_partial(history, is_kept, findings);
	free(is_kept);
	free(is_observed);
}

void
check_items(struct history *history, enum check_level level, struct findings *findings)
{
	size_t		count;
	struct end_state *states;

	for (size_t t = 0; t < history->txn_count; t++)
	{
		const struct hist_txn *txn = &history->txns[t];

		if (txn->outcome != HIST_OK)
			continue;
		for (size_t i = txn->first_op; i < txn->first_op + txn->op_count; i++)
		{
			if (history->ops[i].is_append)
				continue;
			check_order(history, t, &history->ops[i], findings);
			check_intermediate(history, t, &history->ops[i], findings);
			if (!txn->is_final)
				check_internal(history, t, i, level, findings);
		}
	}
	if (level >= LEVEL_REPEATABLE_READ)
		check_lost_updates(history, findings);

	states = get_end_states(history, &count);
	if (count > 0)
	{
		check_divergence(history, states, count, findings);
		check_durability(history, states, count, findings);
	}
	for (size_t n = 0; n < count; n++)
		free(states[n].reads);
	free(states);
}
