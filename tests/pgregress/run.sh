#!/bin/bash
# Runs one of PostgreSQL's own suites on a stock server and through the writer of a standard
# cluster, and compares the results, and then the nodes.  Prints TAP.  See README.md.
#
#	run.sh regress|isolation|contrib
#
# TESTS="a b": only these test files, one after the other (after test_setup), or these modules.
# MODE=eventual: through an asynchronous cluster, one test file at a time; only its nodes are compared.
# STOCK_RESULTS: a copy of an earlier build/pgregress/SUITE, used instead of the stock server.
# SUITE_LIMIT: seconds that one run of the suite may take (3600).
# MTM: the command; MTM_TEST_PORT: first port to try (7900); PGSRC: a source tree of
# PostgreSQL; MTM_TEST_DIR: where the servers keep their data (/tmp).
set -euo pipefail

suite=${1:-regress}
here=$(cd "$(dirname "$0")" && pwd)
# shellcheck source=../free_port.sh
. "$here/../free_port.sh"
mtm=${MTM:-$here/../../cli/mtm}
bindir=$(pg_config --bindir)
testdir=$(dirname "$(dirname "$(pg_config --pgxs)")")/test
case $suite in
	regress) database=regression ;;
	isolation | contrib) database=${suite}_regression ;;
	*) echo "usage: run.sh regress|isolation|contrib" >&2; exit 2 ;;
esac
case ${MODE:=synchronous} in
	synchronous) build=$suite ;;
	eventual) build=$suite-eventual ;;
	*) echo "MODE must be synchronous or eventual" >&2; exit 2 ;;
esac
source_dir=$("$here/fetch.sh")
build=$(realpath -m "$here/../../build/pgregress/$build")
rm -rf "$build"
dir=$(mktemp -d "${MTM_TEST_DIR:-/tmp}/mtm.XXXXXX")
chmod 755 "$dir"
export LC_ALL=C
# A step of the isolation suite is cancelled after twice as many seconds.
export PG_TEST_TIMEOUT_DEFAULT=30
status=0

# The servers read and write files of the suite, so everything runs as their user.
as_user=()
[ "$(id -u)" != 0 ] || as_user=(runuser -u postgres --)

remove_servers()
{
	[ ! -e "$dir/stock/postmaster.pid" ] || "${as_user[@]}" "$bindir/pg_ctl" -D "$dir/stock" -m immediate -s stop
	if [ -e "$dir/c" ]; then
		# That test provokes the warning, and its results show each one.
		if { "$here/../tools/check-logs" "$dir/c" 2>&1 || true; } |
			grep -v "pg_regress/advisory_lock WARNING:  you don't own a lock"; then
			echo "not ok - the logs of the nodes"
			status=1
		fi
		cp "$dir"/c/*.log "$out" || true
		"$mtm" sandbox destroy "$dir/c" >"$dir/destroy.log" 2>&1 || cat "$dir/destroy.log"
	fi
	rm -rf "$dir/stock"
}
trap 'status=$?; remove_servers; rm -rf "$dir"; exit $status' EXIT
trap 'exit 1' INT TERM HUP

# A module is a directory with tests.  The regression and the isolation suite are one each.
if [ "$suite" = contrib ]; then
	cp -r "$source_dir/contrib" "$dir/suite"
	cp -r "$source_dir/src/pl/plpgsql/src" "$dir/suite/plpgsql"
	# These need another language, a setting or a library, or look at the server's files.
	(cd "$dir/suite" && rm -rf auto_explain basic_archive ./*_plperl ./*_plpython passwordcheck pg_freespacemap \
		pg_stat_statements pg_walinspect sepgsql test_decoding)
	read -ra modules <<<"${TESTS:-$(cd "$dir/suite" && grep -l '^REGRESS ' ./*/Makefile | cut -d/ -f2 | xargs)}"
else
	mkdir "$dir/suite"
	cp -r "$source_dir/src/test/$suite" "$dir/suite/"
	modules=("$suite")
fi
gcc -O1 -w -shared -fPIC -I"$(pg_config --includedir-server)" -I"$(pg_config --includedir)" \
	-o "$dir/suite/regress.so" "$source_dir/src/test/regress/regress.c"
cp "$(pg_config --pkglibdir)"/{autoinc,refint}.so "$dir/suite/"
if [ "$suite" = isolation ]; then
	# Two specs beyond the schedule, as in PostgreSQL's installcheck-prepared-txns.  The first one follows
	# the hint of the error that it would get at every PREPARE, and that regress/prepared_xacts shows.
	printf 'test: %s\n' prepared-transactions prepared-transactions-cic >>"$dir/suite/isolation/isolation_schedule"
	sed -i 's/BEGIN ISOLATION LEVEL/SET multimaster.serializable = node; &/' "$dir/suite/isolation/specs/prepared-transactions.spec"
	cp "$here/blocked.spec" "$dir/suite/isolation/specs"
	touch "$dir/suite/isolation/expected/blocked.out"
	sed -i '1i test: blocked' "$dir/suite/isolation/isolation_schedule"
fi
[ "${#as_user[@]}" = 0 ] || chown -R postgres "$dir"

settings=(max_prepared_transactions=10)
# dblink and postgres_fdw connect by libpq's default, and a sandbox passes no PGHOST on to its servers.
[ "$suite" != contrib ] || settings+=("unix_socket_directories=$(sed -n 's/^#define DEFAULT_PGSOCKET_DIR *"\(\/.*\)"/\1/p' \
	"$(pg_config --includedir-server)/pg_config_manual.h")")
options=()
free_port "${MTM_TEST_PORT:-7900}" 6

# run_module MODULE stock|mtm PORT
run_module()
{
	local module=$1 results=$out/$2/$1 program=$testdir/regress/pg_regress tests code=0

	case $suite in
		regress) tests=${TESTS:+test_setup $TESTS} tests=${tests:---schedule=parallel_schedule} ;;
		isolation) tests=${TESTS:+blocked $TESTS} tests=${tests:---schedule=isolation_schedule} program=$testdir/isolation/pg_isolation_regress ;;
		contrib) tests=$(perl -0ne 's/\\\n/ /g; s/\$\(\w*\)//g; print $1 if /^REGRESS\s*=\s*(.*)$/m' "$dir/suite/$module/Makefile") ;;
	esac
	mkdir -p "$results"
	# shellcheck disable=SC2086
	(cd "$dir/suite/$module" &&
		"${as_user[@]}" timeout -k 10 "${SUITE_LIMIT:-3600}" "$program" --outputdir="$dir/output" --bindir="$bindir" \
			--dlpath="$dir/suite" --dbname="$database" --host=127.0.0.1 --port="$3" --user=postgres \
			"${options[@]}" $tests) >"$results.log" 2>&1 || code=$?
	cp "$dir"/output/results/*.out "$results" || code=2
	rm -rf "$dir/output"
	# 1 only means that results are not those that the suite expects.
	if [ "$code" -gt 1 ] || grep -q 'exited with exit code\|terminated by signal' "$results.log"; then
		echo "not ok - $module did not run to its end on $2 (exit code $code); see $results.log"
		exit 1
	fi
}

run_stock()
{
	local module

	if [ -n "${STOCK_RESULTS:-}" ]; then
		cp -r "$STOCK_RESULTS/${out##*/}/stock" "$out"
		return
	fi
	"${as_user[@]}" "$bindir/initdb" -D "$dir/stock" -U postgres -A trust -E UTF8 --locale=C.UTF-8 >"$out/initdb.log"
	"${as_user[@]}" "$bindir/pg_ctl" -D "$dir/stock" -l "$dir/stock/server.log" -w -s start \
		-o "-h 127.0.0.1 -p $port -k $dir ${settings[*]/#/-c }"
	for module in "${modules[@]}"; do
		run_module "$module" stock "$port"
	done
	remove_servers
}

# Prints the port of the writer.  In an asynchronous cluster that is node 1.
writer_port()
{
	local node

	[ "$MODE" = synchronous ] || { echo "$port"; return; }
	for _ in {1..60}; do
		for node in "$port" $((port + 1)) $((port + 2)); do
			[ "$(psql -XAtc 'SELECT mtm.is_writer()' "postgres://postgres@127.0.0.1:$node/home")" != t ] ||
				{ echo "$node"; return; }
		done
		sleep 0.5
	done
	echo "no node is the writer" >&2
	return 1
}

# run_cluster OPTION...
run_cluster()
{
	local module writer uris

	"$mtm" sandbox create "$dir/c" --auth trust --quiet --port "$port" "$@" "${settings[@]/#/--set=}"
	mapfile -t uris < <("$mtm" sandbox uri "$dir/c" | sed "s/dbname=home/dbname=$database/")
	writer=$(writer_port)
	for module in "${modules[@]}"; do
		run_module "$module" mtm "$writer"
		echo "# the nodes after $module"
		"$here/nodes.pl" "$out/mtm/$module" "${uris[@]}" || status=1
	done
	if [ "$MODE" = synchronous ]; then
		[ "$(writer_port)" = "$writer" ] || { echo "not ok - the writer has changed"; status=1; }
		# remove_servers() looks for warnings.
		MTM_TEST_WARNINGS='' "$here/../tools/compare-nodes" "$dir/c" || status=1
	fi
	remove_servers
}

# run_both NAME
run_both()
{
	out=$build/$1
	mkdir -p "$out"
	run_stock
	echo "# $1 run: the stock server has ended after $SECONDS s"
	run_cluster --standard --database home
	echo "# $1 run: the cluster has ended after $SECONDS s"
}

if [ "$MODE" = eventual ]; then
	out=$build
	# DDL waits for all who write there.
	options=(--use-existing --max-connections=1)
	run_cluster --mode eventual --database "$database"
	exit "$status"
fi

run_both first
"$here/compare.pl" "$out" "$build/undecided" || status=1
if [ -s "$build/undecided" ]; then
	# Nothing depends on timing now.  Unlike autovacuum=off, this changes no plans.
	settings+=(autovacuum_naptime=1d)
	options=(--max-connections=1)
	run_both second
	"$here/compare.pl" "$out" || status=1
fi
exit "$status"
