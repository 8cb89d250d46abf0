#!/bin/bash
# Runs tests on a PostgreSQL built with --enable-cassert; see "make check-assert" in
# ../README.md for LAYERS, TESTS, JOBS and ASSERT_CACHE.
#
#	run.sh [COMMAND...]		run this command in the copy instead of the tests
#
# The product is built from a copy of the sources in build/assert and installed
# into this checkout's own copy of that PostgreSQL.  The ordinary build and the
# system's PostgreSQL are not touched.
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)
top=$(cd "$here/../.." && pwd)
tree=$top/build/assert
cache=$(realpath -ms "${ASSERT_CACHE:-/var/tmp/multimaster-assert-$(id -u)}")

fail()
{
	printf '%s\n' "$@" >&2
	exit 1
}

if [ -n "${TESTS:-}" ]; then
	read -r -a layers <<<"${LAYERS:-t}"
else
	read -r -a layers <<<"${LAYERS:-regress isolation t}"
	unset TESTS
	export WITH_LOADS=${WITH_LOADS-1}
fi

# Under root the servers run as postgres, which must be able to read what is built here.
umask 022
mkdir -p "$cache" "$tree"
if [ -L "$cache" ] || [ ! -O "$cache" ]; then
	fail "$cache is a symbolic link or belongs to another user" "Set ASSERT_CACHE to a directory of your own."
fi
exec 9>"$tree.lock"
flock -n 9 || fail "make check-assert is already running in $top"

# Variables from make's command line would override those set below.
unset MAKEFLAGS MAKELEVEL MFLAGS MTM PGBIN PSQL
PATH=$("${PG_CONFIG:-pg_config}" --bindir):$PATH
original=$("$here/postgres.sh" "$cache")
postgres=$original-checkout-$(cksum <<<"$top" | cut -d' ' -f1)
rsync -a --delete --link-dest="$original" "$original/" "$postgres"
export PATH=$postgres/bin:$PATH PG_CONFIG=$postgres/bin/pg_config MTM_TEST_WARNINGS=1

# Objects are reused only with the PostgreSQL they were compiled for.  Files are
# compared by content, so make rebuilds exactly what has changed.
[ "$(cat "$tree.postgres" 2>/dev/null)" = "$postgres" ] || rm -rf "$tree"
echo "$postgres" >"$tree.postgres"
rsync -rlpc --delete --exclude=/.git --filter=':- .gitignore' "$top/" "$tree"

echo "building multimaster in $tree"
make -s -j"$(nproc)" -C "$tree" all
for extension in "$tree"/ext/*/Makefile; do
	make -s -C "$(dirname "$extension")" install
done

[ $# -gt 0 ] || set -- tests/run-all.sh "${layers[@]}"
cd "$tree"
# A server that a test leaves behind must not hold the lock.
"$@" 9>&-
