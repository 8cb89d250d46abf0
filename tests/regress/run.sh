#!/bin/bash
# Runs pg_regress over a sandbox of three nodes, which is removed at the end.
#
#	run.sh [TEST...]		only these tests
#	run.sh --twins [TEST...]	in two copies of one template at once; see twins.sh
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

port=$(free_port "${MTM_TEST_PORT:-7800}" 3)
"$mtm" sandbox create "$dir/c" --quiet --port "$port" --database regression \
	--set lc_messages=C --set multimaster.writeset_mem=1MB \
	--set multimaster.debug_parallel_apply="${MTM_TEST_PARALLEL:-off}" \
	--set multimaster.debug_delegation="${MTM_TEST_DELEGATION:-off}" \
	--set max_locks_per_transaction=128 ${PGBIN:+--pgbin "$PGBIN"}
mapfile -t uris < <("$mtm" sandbox uri "$dir/c")
export NODE1=${uris[0]} NODE2=${uris[1]} NODE3=${uris[2]}
export REGRESS_INCLUDE=$here/include

# The second word of a line in the schedule: a major version, or an option of the server's build
server_has()
{
	local condition answer

	case $1 in
		'') return ;;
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
tests=("$@")
if [ ${#tests[@]} = 0 ]; then
	while read -r name requirement; do
		if server_has "$requirement"; then
			tests+=("$name")
		elif [[ $requirement != [0-9]* ]]; then
			echo "$name.sql .. skipped: this build of PostgreSQL lacks $requirement"
		fi
	done <schedule
fi
"${runner[@]}" "${tests[@]}"
"$here/../tools/compare-nodes" "$dir"
