#!/bin/bash
# A standard cluster in action, in a few minutes: "make demo" builds and installs,
# then runs this.
#
#	demo.sh [DIRECTORY [PORT]]
#
# Leaves a running three-node cluster in DIRECTORY.  A former one is removed
# only from the default directory: elsewhere it may be the user's own.
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)
default_dir=/tmp/multimaster-demo
dir=${1:-$default_dir}
port=${2:-7541}
mtm=$here/../cli/mtm
bin=${PGBIN:-$(${PG_CONFIG:-pg_config} --bindir)}
database=bank
current_step=

# libpq's variables, such as PGSSLMODE, are meant for the user's own servers.
unset "${!PG@}"
export PGBIN=$bin

if [ -e "$dir/sandbox.conf" ] && [ "$dir" != "$default_dir" ]; then
	echo "$dir already holds a sandbox.  Choose another DEMO_DIR, or remove it with \"mtm sandbox destroy\"." >&2
	exit 1
fi

finish()
{
	local status=$?

	rm -rf "$work"
	[ "$status" != 0 ] || return 0
	echo "The demo failed in this step: $current_step" >&2
	[ ! -e "$dir/sandbox.conf" ] || echo "The servers and their logs are in $dir; \"$mtm sandbox destroy $dir\" removes them." >&2
}

work=$(mktemp -d)
trap finish EXIT

step()
{
	current_step=$*
	printf '\n%s\n' "== $*"
}

# The demo's own database on a node
uri()
{
	"$mtm" sandbox uri "$dir" "$1" | sed "s/dbname=mydb/dbname=$database/"
}

# Nothing here may hang: what takes longer than this has failed.
limit()
{
	timeout -k 5 60 "$@"
}

sql()
{
	limit "$bin/psql" -X -q -A -t -v ON_ERROR_STOP=1 -d "$(uri "$1")" -c "$2"
}

# load NODE SECONDS SEED: TPC-B-like transactions, which are never retried
load()
{
	limit "$bin/pgbench" -n -b tpcb-like -c 4 -T "$2" --random-seed="$3" --max-tries=1 \
		"$(uri "$1")" >"$work/load$1" 2>&1
}

# summary NODE [may-fail]: prints what a load did, and fails if a transaction did not commit
summary()
{
	awk -F': ' -v node="$1" -v may_fail="${2:-}" '
		/transactions actually processed/ { n = $2 }
		/failed transactions/ { failed = $2 }
		/^tps/ { split($0, t, " "); tps = t[3] }
		END {
			printf "  node %s: %s transactions, %.0f per second, %d failed, none retried\n", node, n, tps, failed
			exit !(n > 0 && (may_fail || failed ~ /^0 /))
		}' "$work/load$1"
}

# A fingerprint of every row of every table, and what must be one sum
fingerprint()
{
	sql "$1" "SELECT md5(string_agg(md5, '' ORDER BY name)) || '  sums of balances: ' ||
			concat_ws(' ', (SELECT sum(abalance) FROM pgbench_accounts), (SELECT sum(tbalance) FROM pgbench_tellers),
				(SELECT sum(bbalance) FROM pgbench_branches), (SELECT sum(delta) FROM pgbench_history))
		FROM (SELECT 'accounts' AS name, md5(string_agg(a::text, '' ORDER BY aid)) AS md5 FROM pgbench_accounts a
			UNION ALL SELECT 'branches', md5(string_agg(b::text, '' ORDER BY bid)) FROM pgbench_branches b
			UNION ALL SELECT 'tellers', md5(string_agg(t::text, '' ORDER BY tid)) FROM pgbench_tellers t
			UNION ALL SELECT 'history', md5(string_agg(h::text, '' ORDER BY h::text)) FROM pgbench_history h) x"
}

# No wait is needed here, because a query on any node sees every commit.  Each
# transaction adds the same amount to an account, a teller and a branch, and
# notes it in the history: on each node the four sums must be equal, too.
agree()
{
	local node first='' print

	for node in 1 2 3; do
		print=$(fingerprint "$node")
		echo "  node $node: $print"
		[ -n "$first" ] || first=$print
		if [ "$print" != "$first" ]; then
			echo "The nodes differ." >&2
			return 1
		fi
		if [ "$(tr ' ' '\n' <<<"${print#*: }" | sort -u | wc -l)" != 1 ]; then
			echo "The sums differ." >&2
			return 1
		fi
	done
}

started=$SECONDS

if [ -e "$dir/sandbox.conf" ]; then
	step "Removing the cluster of a former demo"
	"$mtm" sandbox destroy "$dir"
fi

step "A standard cluster of three PostgreSQL servers on this machine"
"$mtm" sandbox create "$dir" --standard --port "$port"

step "createdb $database, through node 2"
limit "$bin/createdb" --maintenance-db="$("$mtm" sandbox uri "$dir" 2)" "$database"

step "Tables, made and filled through node 1"
limit "$bin/pgbench" -i -q -s 5 "$(uri 1)" >"$work/init" 2>&1 || { cat "$work/init" >&2; false; }
for node in 1 2 3; do
	accounts=$(sql $node "SELECT count(*) FROM pgbench_accounts")
	echo "  node $node: $accounts accounts"
	[ "$accounts" = 500000 ]
done

step "Writing on all three nodes at once for 10 seconds, without retries"
pids=()
for node in 1 2 3; do
	load $node 10 $node &
	pids+=($!)
done
for pid in "${pids[@]}"; do
	wait "$pid" || { cat "$work"/load* >&2; false; }
done
for node in 1 2 3; do
	summary $node
done

step "The nodes agree"
agree

step "Killing node 3 (kill -9 of its whole process tree) while nodes 1 and 2 work"
pids=()
for node in 1 2; do
	load $node 8 1$node &
	pids+=($!)
done
sleep 2
"$mtm" sandbox kill "$dir" 3
for pid in "${pids[@]}"; do
	wait "$pid" || { cat "$work"/load* >&2; false; }
done
# If node 3 was the leader, a transaction can lose its locks and get a serialization failure
for node in 1 2; do
	summary $node may-fail
done
"$mtm" sandbox status "$dir" || [ $? = 4 ]

step "Bringing node 3 back: it catches up by itself"
"$mtm" sandbox start "$dir" 3 --wait
agree

step "Done in $((SECONDS - started)) s; the cluster is running"
"$mtm" sandbox status "$dir"
echo
echo "Connect with psql and one of these, write anywhere:"
echo
for node in 1 2 3; do
	echo "  psql \"$(uri $node)\""
done
echo
command=mtm
[ "$(command -v mtm || true)" ] || command=$(cd "$here/.." && pwd)/cli/mtm
echo "Stop it with:   $command sandbox stop $dir"
echo "Remove it with: $command sandbox destroy $dir"
