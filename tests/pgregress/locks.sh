#!/bin/bash
# The DDL of PostgreSQL's regression suite through ../differential/locks.py, which compares the
# table locks on other nodes with those of a stock server.  Prints TAP.
#
# MODE: strict, relaxed (the default) or async.
# TESTS="a b": only these test files, after test_setup.
# PGSRC: a source tree of PostgreSQL.
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)
suite=$("$here/fetch.sh")/src/test/regress

# The servers load the suite's C functions from here.
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
gcc -w -shared -fPIC -I"$(pg_config --includedir-server)" -I"$(pg_config --includedir)" -o "$dir/regress.so" "$suite/regress.c"
cp "$(pg_config --pkglibdir)"/{autoinc,refint}.so "$dir"
chmod -R a+rX "$dir"

scripts=("$suite/sql/test_setup.sql")
for name in ${TESTS:-$(sed -n 's/^test: //p' "$suite/parallel_schedule")}; do
	[ "$name" = test_setup ] || scripts+=("$suite/sql/$name.sql")
done

PG_LIBDIR=$dir PG_DLSUFFIX=.so "$here/../differential/with-release" present \
	"$here/../differential/locks.py" --mode "${MODE:-relaxed}" "${scripts[@]}"
