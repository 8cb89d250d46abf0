#!/bin/bash
# Prints the directory of a pgBackRest that supports all our versions of PostgreSQL.  Debian 12's
# stops at 15, so the source package of a later Debian is built once, into the cache.
set -euo pipefail

scripts=$(cd "$(dirname "$0")/../../scripts" && pwd)
export SUITE=trixie

# Under root the servers run as postgres, which must be able to run it.
umask 022
dir=$("$scripts/cache-dir.sh" "pgbackrest-$SUITE")
exec 9>"$dir/lock"
flock 9

if [ ! -x "$dir/pgbackrest" ]; then
	rm -rf "$dir/work"
	"$scripts/install-packages.sh" major
	"$scripts/fetch-source.sh" "$dir/work" pgbackrest
	cd "$dir/work"
	dpkg-source -q --no-copy -x pgbackrest_*.dsc source
	meson setup --buildtype=plain build source
	ninja --quiet -C build src/pgbackrest
	mv build/src/pgbackrest "$dir"
	rm -rf "$dir/work"
fi >&2
echo "$dir"
