#!/bin/bash
# Runs pg_regress over a sandbox of three nodes, which is removed at the end.
#
#	run.sh [TEST...]		only these tests
#	run.sh --twins [TEST...]	in two copies of one template at once; see twins.sh
#
# The sandbox is a standard cluster, and the tests run outside its home.  Those that the schedule marks as
# "relaxed" follow on a relaxed cluster.  MTM_TEST_CLUSTER=relaxed runs all of them there, and so does --twins.
#
# MTM: the command; MTM_TEST_PORT: first port to try (7800); PGBIN: PostgreSQL's
# programs, else what pg_config says; MTM_TEST_DIR: where the sandbox is made (/tmp).
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)
. "$here/../free_port.sh"
mtm=${MTM:-$here/../../cli/mtm}
regress=$(dirname "$(dirname "$(pg_config --pgxs)")")/test/regress/pg_regress
dir=$(mktemp -d "${MTM_TEST_DIR:-/tmp}/mtm.XXXXXX")
chmod 755 "$dir"

remove_sandbox()
{
	local status=$?

	"$here/../tools/check-logs" "$dir" || status=1
	"$mtm" sandbox destroy "$dir/c" >"$dir/destroy.log" 2>&1 || cat "$dir/destroy.log"
	rm -rf "$dir"
	exit "$status"
}
trap remove_sandbox EXIT

[ "${1:-}" != --twins ] || MTM_TEST_CLUSTER=relaxed
case ${MTM_TEST_CLUSTER:-standard} in
	standard) kind=(--standard --database home) ;;
	relaxed) kind=(--database regression) ;;
	*) echo "MTM_TEST_CLUSTER must be standard or relaxed" >&2; exit 1 ;;
esac
free_port "${MTM_TEST_PORT:-7800}" 6
programs=$(perl -I"$here/../t" -MMtmServer=programs_for_initdb -e 'print programs_for_initdb(shift)' "$dir")
"$mtm" sandbox create "$dir/c" --quiet --port "$port" "${kind[@]}" \
	--set lc_messages=C --set multimaster.writeset_mem=1MB \
	--set multimaster.debug_parallel_apply="${MTM_TEST_PARALLEL:-off}" \
	--set multimaster.debug_delegation="${MTM_TEST_DELEGATION:-off}" \
	--set max_locks_per_transaction=128 --pgbin "$programs"
[ -z "${MTM_TEST_AGED:-}" ] || "$here/../tools/age-log" "$dir/c"
[ "${kind[0]}" != --standard ] || psql -Xq -d "$("$mtm" sandbox uri "$dir/c" 1)" -c 'CREATE DATABASE regression'
mapfile -t uris < <("$mtm" sandbox uri "$dir/c" | sed 's/dbname=home/dbname=regression/')
export NODE1=${uris[0]} NODE2=${uris[1]} NODE3=${uris[2]}
export REGRESS_INCLUDE=$here/include

# The second word of a line in the schedule: a major version, or an option of the server's build.  The last may be "relaxed".
server_has()
{
	local condition answer

	case $1 in
		'' | relaxed) return ;;
		icu) condition="to_regcollation('\"und-x-icu\"') IS NOT NULL" ;;
		lz4) condition="'lz4' = ANY (enumvals) FROM pg_settings WHERE name = 'default_toast_compression'" ;;
		*) condition="current_setting('server_version_num')::int / 10000 >= $1" ;;
	esac
	answer=$(psql -XAt -d "$NODE1" -c "SELECT $condition") || exit
	[ "$answer" = t ]
}

# INPUT OUTPUT DATABASE TEST...
run_tests()
{
	(cd "$1" && "$regress" --inputdir="$1" --outputdir="$2" --bindir="${PGBIN:-$(pg_config --bindir)}" \
		--use-existing --dbname="$3" --host=127.0.0.1 --port="$port" --user=postgres "${@:4}")
}

runner=(run_tests "$here" "$here" regression)
if [ "${1:-}" = --twins ]; then
	. "$here/twins.sh"
	runner=(run_twins)
	shift
fi

cd "$here"
for file in sql/*.sql; do
	grep -qE "^$(basename "$file" .sql)( |$)" schedule || { echo "$file is missing from the schedule" >&2; exit 1; }
done
tests=("$@")
if [ ${#tests[@]} = 0 ]; then
	while read -r name requirement _; do
		if server_has "$requirement"; then
			tests+=("$name")
		elif [[ $requirement != [0-9]* ]]; then
			echo "$name.sql .. skipped: this build of PostgreSQL lacks $requirement"
		fi
	done <schedule
fi

now=()
later=()
for name in "${tests[@]}"; do
	if [ "${kind[0]}" = --standard ] && grep -qE "^$name( .*)? relaxed$" schedule; then
		later+=("$name")
	else
		now+=("$name")
	fi
done
if [ ${#now[@]} != 0 ]; then
	"${runner[@]}" "${now[@]}"
	"$here/../tools/compare-nodes" "$dir"
fi
if [ ${#later[@]} != 0 ]; then
	"$mtm" sandbox stop "$dir/c" --quiet
	MTM_TEST_CLUSTER=relaxed "$here/run.sh" "${later[@]}"
fi
