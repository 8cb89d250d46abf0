#!/bin/bash
# PostgreSQL's isolation suite with its sessions on three nodes: the first of a
# spec on node 1, the next on node 2, and so on (spread.c).  Prints how each spec
# went: each session must be told what one server tells it, or what
# known_differences.isolation-spread says (spread.pl).  Before each setup and
# teardown, all nodes must hold the same rows; at the end all are online.
#
#	spread.sh [waits | serializable]
#
# "waits" runs waits.schedule with cluster-wide locks, against known_differences.isolation-waits.
# "serializable" runs serializable.schedule with strict consistency, and serial_order.pl judges it.
# TESTS="a b": only these; ACCEPT=1: take what they print for the list, where each
# new row needs a class then.
# MTM, MTM_TEST_PORT (7960), MTM_TEST_DIR, PGSRC as elsewhere.
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)
# shellcheck source=../free_port.sh
. "$here/../free_port.sh"
build=$here/../../build/pgregress
mtm=${MTM:-$here/../../cli/mtm}
testdir=$(dirname "$(dirname "$(pg_config --pgxs)")")/test/isolation
mkdir -p "$build"
build=$(cd "$build" && pwd)
dir=$(mktemp -d "${MTM_TEST_DIR:-/tmp}/mtm.XXXXXX")
chmod 755 "$dir"
export LC_ALL=C
# A step may wait for 30 s, in older and in newer testers.
export PGISOLATIONTIMEOUT=30 PG_TEST_TIMEOUT_DEFAULT=15

variant=${1:-spread}
# the tester would not notice that DDL waits for another node; "waits" covers that
settings=(--set multimaster.ddl_precedence=on)
if [ "$variant" != spread ]; then
	settings=(--set multimaster.lock_waits=always --set multimaster.advisory_locks=cluster)
	export SPREAD_WAITS=1
fi
if [ "$variant" = serializable ]; then
	settings+=(--set multimaster.serializable="${SERIALIZABLE:-cluster}" --set multimaster.read_consistency=strong)
fi

finish()
{
	local status=$?

	"$here/../tools/check-logs" "$dir" || status=1
	[ ! -e "$dir/c" ] || "$mtm" sandbox destroy "$dir/c" >"$dir/destroy.log" 2>&1 || cat "$dir/destroy.log"
	rm -rf "$dir"
	exit "$status"
}
trap finish EXIT
trap 'exit 1' INT TERM HUP

suite=$("$here/fetch.sh")/src/test/isolation
gcc -O2 -Wall -shared -fPIC -I"$(pg_config --includedir)" -o "$dir/spread.so" "$here/spread.c" -ldl

free_port "${MTM_TEST_PORT:-7960}" 3
# without fences around rows, as in ../isolation/run.pl
"$mtm" sandbox create "$dir/c" --auth trust --quiet --port "$port" --database isolation_regression \
	--set fsync=off --set lc_messages=C --set timezone=PST8PDT --set multimaster.commit_wait=all \
	--set multimaster.heartbeat_recv_timeout=20s --set autovacuum_naptime=1d --set max_prepared_transactions=16 \
	--set multimaster.row_fence_timeout=0 "${settings[@]}"
mapfile -t uris < <("$mtm" sandbox uri "$dir/c")
SPREAD_NODES=$(printf '%s\n' "${uris[@]}")
export SPREAD_NODES

# shellcheck disable=SC2206
tests=(${TESTS:-$(sed 's/#.*//' "$here/$variant.schedule")})
rm -rf "${build:?}/$variant"
mkdir -p "$build/$variant"
# as pg_isolation_regress sets them
export PGTZ=PST8PDT PGDATESTYLE='Postgres, MDY' PGOPTIONS='-c intervalstyle=postgres_verbose'
failed=0
for name in "${tests[@]}"; do
	out=$build/$variant/$name.out
	if [ "$variant" = serializable ]; then
		"$here/serial_order.pl" "$testdir/isolationtester" "$dir/spread.so" "$suite/specs/$name.spec" \
			"${uris[0]/isolation_regression/postgres}" "$out" || failed=$((failed + 1))
		continue
	fi
	PGAPPNAME=isolation/$name LD_PRELOAD=$dir/spread.so timeout -k 10 "${SPEC_LIMIT:-600}" \
		"$testdir/isolationtester" "dbname=isolation_regression" <"$suite/specs/$name.spec" >"$out" 2>&1 ||
		echo "the tester ended with $?" >>"$out"
	"$here/spread.pl" "$suite" "$name" "$out" "$here/known_differences.isolation-$variant" || failed=$((failed + 1))
done
echo "# $failed of ${#tests[@]} specs failed"

for n in 1 2 3; do
	status=$(psql -XAtq -d "${uris[$((n - 1))]}" -c 'SELECT status FROM mtm.status()' 2>&1 || true)
	[ "$status" = online ] || { printf 'not '; failed=$((failed + 1)); }
	echo "ok node $n: $status"
done
[ "$failed" = 0 ]
