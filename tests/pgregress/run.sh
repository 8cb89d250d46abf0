#!/bin/bash
# PostgreSQL's own regression suite through node 1 of a cluster of three nodes,
# and on a server of the same settings without the extension.  Prints TAP: a
# test file is ok if both gave the same results, and so is the cluster if all
# its nodes are online and hold the same schema and rows afterwards.
#
#	run.sh regress|isolation|contrib
#
# contrib: the suites of contrib's modules and of PL/pgSQL, one after the other;
# what a module has left is dropped, once the nodes have been compared.
#
# TESTS="a b": only these test files, one after the other (after test_setup), or
# these modules.
# MODE=eventual: through an asynchronous cluster, one test file at a time; only its nodes are compared.
# CONSISTENCY=strict: the level of the cluster.
# MTM: the command; MTM_TEST_PORT: first port to try (7900); PGSRC: a source
# tree of PostgreSQL; MTM_TEST_DIR: where the servers keep their data (/tmp).
# build/pgregress keeps the results and what differs.  SUITE_LIMIT: seconds that
# one run of the suite may take (3600).
set -euo pipefail

suite=${1:-regress}
mode=${MODE:-synchronous}
here=$(cd "$(dirname "$0")" && pwd)
. "$here/../free_port.sh"
build=$here/../../build/pgregress
mtm=${MTM:-$here/../../cli/mtm}
bindir=$(pg_config --bindir)
testdir=$(dirname "$(dirname "$(pg_config --pgxs)")")/test
case $suite in
	regress) database=regression ;;
	*) database=${suite}_regression ;;
esac
mkdir -p "$build"
build=$(cd "$build" && pwd)
dir=$(mktemp -d "${MTM_TEST_DIR:-/tmp}/mtm.XXXXXX")
chmod 755 "$dir"
export LC_ALL=C
# seconds that a step of the isolation suite may wait
export PGISOLATIONTIMEOUT=60

# The servers read and write files of the suite: all runs as their user
as_user=()
if [ "$(id -u)" = 0 ]; then
	as_user=(runuser -u postgres --)
	chown postgres "$dir"
fi

finish()
{
	[ -e "$dir/stock/postmaster.pid" ] && "${as_user[@]}" "$bindir/pg_ctl" -D "$dir/stock" -m immediate -s stop
	if [ -e "$dir/c" ]; then
		mkdir -p "$build/$suite/log"
		for node in 1 2 3; do
			find "$dir/c" -path "*node$node*" -name '*.log' -exec cp {} "$build/$suite/log/node$node.log" \; || true
		done
		"$mtm" sandbox destroy "$dir/c" >"$dir/destroy.log" 2>&1 || cat "$dir/destroy.log"
	fi
	rm -rf "$dir"
}
trap finish EXIT

source_dir=$("$here/fetch.sh")
if [ "$suite" = contrib ]; then
	cp -r "$source_dir/contrib" "$dir/suite"
	cp -r "$source_dir/src/pl/plpgsql/src" "$dir/suite/plpgsql"
	cp "$source_dir/src/test/regress/regress.c" "$dir/suite/"
else
	cp -r "$source_dir/src/test/$suite" "$dir/suite"
fi
[ "$suite" != isolation ] && gcc -O2 -w -shared -fPIC -I"$(pg_config --includedir-server)" \
	-o "$dir/suite/regress.so" "$dir/suite/regress.c" &&
	cp "$(pg_config --pkglibdir)"/{autoinc,refint}.so "$dir/suite/"
# The specs of prepared transactions are PostgreSQL's installcheck-prepared-txns.
if [ "$suite" = isolation ]; then
	printf 'test: %s\n' prepared-transactions prepared-transactions-cic >>"$dir/suite/isolation_schedule"
fi
mkdir -p "$dir/results.stock" "$dir/results.mtm"
[ "${#as_user[@]}" = 0 ] || chown -R postgres "$dir/suite" "$dir/results.stock" "$dir/results.mtm"

# What the suite expects of its database, and durability that a test can spare
settings=(fsync=off lc_messages=C timezone=PST8PDT datestyle=Postgres,MDY intervalstyle=postgres_verbose
	max_prepared_transactions=16 max_connections=100 shared_buffers=128MB max_worker_processes=32
	max_wal_size=2GB wal_level=replica max_locks_per_transaction=256 autovacuum=off
	log_min_messages=warning)
# dblink and postgres_fdw connect by libpq's default
[ "$suite" != contrib ] || settings+=(unix_socket_directories=/var/run/postgresql)
database_settings()
{
	psql -XAtq -d "$1" -v ON_ERROR_STOP=1 <<-SQL
		SET client_min_messages = error;
		ALTER DATABASE $database SET lc_messages = 'C';
		ALTER DATABASE $database SET lc_monetary = 'C';
		ALTER DATABASE $database SET lc_numeric = 'C';
		ALTER DATABASE $database SET lc_time = 'C';
		ALTER DATABASE $database SET bytea_output = 'hex';
		ALTER DATABASE $database SET timezone_abbreviations = 'Default';
	SQL
}

# the run of the suite that did not end in time
cut=

# What needs another language, a setting or a program that the servers have not, or
# looks at files of the server and not at tables.  Tests of a module: tests MODULE
left_out=' auto_explain basic_archive bool_plperl hstore_plperl hstore_plpython jsonb_plperl jsonb_plpython
	ltree_plpython passwordcheck pg_freespacemap pg_stat_statements pg_walinspect sepgsql test_decoding '
modules()
{
	local module

	for module in ${TESTS:-$(cd "$dir/suite" && grep -l "^REGRESS " ./*/Makefile | cut -d/ -f2)}; do
		[[ $left_out == *[[:space:]]${module}[[:space:]]* ]] || echo "$module"
	done
}
tests()
{
	perl -0ne 's/\\\n/ /g; print $1 if /^REGRESS\s*\+?=\s*(.*)$/m' "$dir/suite/$1/Makefile" | sed 's/\$([A-Z_]*)//g'
}

# run_module MODULE NAME PORT
run_module()
{
	local module=$1 name=$2 port=$3 out=$dir/results.$2/$1

	mkdir -p "$out" "$build/contrib/$module/$name"
	[ "${#as_user[@]}" = 0 ] || chown postgres "$out"
	# shellcheck disable=SC2046
	(cd "$dir/suite/$module" &&
		"${as_user[@]}" timeout -k 10 600 "$testdir/regress/pg_regress" --inputdir="$dir/suite/$module" \
			--outputdir="$out" --bindir="$bindir" --dlpath="$dir/suite" --use-existing --dbname="$database" \
			--host=127.0.0.1 --port="$port" --user=postgres $(tests "$module")) \
		>"$build/contrib/$module/$name.log" 2>&1 || case $? in 124 | 137) cut="$name, $module" ;; esac
	rm -f "$build/contrib/$module/$name"/*
	cp "$out"/results/*.out "$build/contrib/$module/$name/"
}

# drop_all URI
drop_all()
{
	psql -XAtq -d "$1" -v ON_ERROR_STOP=1 <<-'SQL'
		SET client_min_messages = error;
		DROP SCHEMA public CASCADE;
		CREATE SCHEMA public AUTHORIZATION pg_database_owner;
		GRANT USAGE ON SCHEMA public TO PUBLIC;
	SQL
}

# run_suite NAME PORT
run_suite()
{
	local name=$1 port=$2 tests program options=()

	if [ "$suite" = regress ]; then
		program=$testdir/regress/pg_regress
		options=(--dlpath="$dir/suite" --max-concurrent-tests=20)
		# there DDL waits for all who write
		[ "$mode" != eventual ] || options+=(--max-connections=1)
		tests=(--schedule="$dir/suite/parallel_schedule")
		# shellcheck disable=SC2206
		[ -z "${TESTS:-}" ] || tests=(test_setup $TESTS)
	else
		program=$testdir/isolation/pg_isolation_regress
		tests=(--schedule="$dir/suite/isolation_schedule")
		# shellcheck disable=SC2206
		[ -z "${TESTS:-}" ] || tests=($TESTS)
	fi
	(cd "$dir/results.$name" &&
		"${as_user[@]}" timeout -k 10 "${SUITE_LIMIT:-3600}" "$program" --inputdir="$dir/suite" \
			--outputdir="$dir/results.$name" --bindir="$bindir" --use-existing --dbname="$database" \
			--host=127.0.0.1 --port="$port" --user=postgres "${options[@]}" "${tests[@]}") \
		>"$build/$suite.$name.log" 2>&1 || case $? in 124 | 137) cut=$name ;; esac
	rm -rf "${build:?}/$suite/$name"
	mkdir -p "$build/$suite/$name"
	cp "$dir/results.$name"/results/*.out "$build/$suite/$name/"
	cp "$dir/results.$name"/regression.diffs "$build/$suite/$name/" 2>/dev/null || true
}

port=$(free_port "${MTM_TEST_PORT:-7900}" 4)

# --- without the extension
if [ "$mode" = eventual ]; then
	rm -rf "${build:?}/$suite/stock"
elif [ -n "${STOCK_RESULTS:-}" ]; then
	rm -rf "${build:?}/$suite/stock"
	mkdir -p "$build/$suite"
	cp -r "$STOCK_RESULTS" "$build/$suite/stock"
else
	"${as_user[@]}" "$bindir/initdb" -D "$dir/stock" -U postgres -A trust -E UTF8 --locale=C.UTF-8 \
		--no-instructions >"$dir/initdb.log"
	{
		printf "%s\n" "listen_addresses = '127.0.0.1'" "unix_socket_directories = '$dir'"
		for setting in "${settings[@]}"; do
			printf "%s = '%s'\n" "${setting%%=*}" "${setting#*=}"
		done
	} >>"$dir/stock/postgresql.conf"
	"${as_user[@]}" "$bindir/pg_ctl" -D "$dir/stock" -l "$dir/stock.log" -o "-p $((port + 3))" -w -s start
	uri="host=127.0.0.1 port=$((port + 3)) user=postgres"
	psql -XAtqd "$uri dbname=postgres" -c "CREATE DATABASE $database TEMPLATE template0 LOCALE 'C.UTF-8'"
	database_settings "$uri dbname=$database"
	if [ "$suite" = contrib ]; then
		for module in $(modules); do
			run_module "$module" stock $((port + 3))
			drop_all "$uri dbname=$database"
		done
	else
		run_suite stock $((port + 3))
	fi
	"${as_user[@]}" "$bindir/pg_ctl" -D "$dir/stock" -m immediate -s stop
fi

# --- with it
# The expected files list dependent objects in the order of their OIDs
options=(--set multimaster.equal_type_oids=off)
for setting in "${settings[@]}"; do
	options+=(--set "$setting")
done
"$mtm" sandbox create "$dir/c" --quiet --mode "$mode" --consistency "${CONSISTENCY:-relaxed}" --port "$port" --database "$database" "${options[@]}"
mapfile -t uris < <("$mtm" sandbox uri "$dir/c")
for uri in "${uris[@]}"; do
	database_settings "$uri"
done
if [ "$suite" = contrib ]; then
	failed=()
	for module in $(modules); do
		run_module "$module" mtm "$port"
		[ -z "$cut" ] || break
		echo "# $module"
		"$here/compare.pl" "$build/contrib/$module" "${uris[@]}" || failed+=("$module")
		drop_all "${uris[0]}"
	done
	echo "# failed: ${failed[*]:-none}"
else
	run_suite mtm "$port"
fi

if [ -n "$cut" ]; then
	echo "Bail out!  The suite did not end in time ($cut); SUITE_LIMIT gives it more than 3600 s."
	exit 1
fi
[ "$suite" != contrib ] || exit $((${#failed[@]} > 0))
"$here/compare.pl" "$build/$suite" "${uris[@]}"
