#!/bin/bash
# Fetches PostgreSQL's source into the cache (scripts/cache-dir.sh), and prints its directory.
#
#	fetch.sh [MAJOR]		by default, that of the pg_config in PATH
#
# PGSRC: a source tree to use instead.  The source package comes from this machine's own
# package sources, read as deb-src, or from a later release of Debian if this one lacks that
# version.  The newest minor version is taken; it need not be the server's, since results are
# compared with results.
set -euo pipefail

scripts=$(cd "$(dirname "$0")/../../scripts" && pwd)
major=${1:-$(pg_config --version | sed -E 's/^PostgreSQL ([0-9]+).*/\1/')}

if [ -n "${PGSRC:-}" ]; then
	if [ ! -e "$PGSRC/src/test/regress/parallel_schedule" ]; then
		echo "PGSRC: $PGSRC is not a source tree of PostgreSQL" >&2
		exit 1
	fi
	(cd "$PGSRC" && pwd)
	exit
fi

umask 022
dir=$("$scripts/cache-dir.sh" source)/$major
exec 9>"$dir.lock"
flock 9

if [ ! -e "$dir" ]; then
	for suite in '' sid testing stable; do
		rm -rf "$dir.part"
		SUITE=$suite "$scripts/fetch-source.sh" "$dir.part" "postgresql-$major" && break
	done >"$dir.log" 2>&1 || true
	if ! tar -xf "$dir.part/postgresql-${major}_"*.orig.tar.bz2 -C "$dir.part" 2>>"$dir.log"; then
		echo "the source package postgresql-$major cannot be fetched; $dir.log says why" >&2
		echo "Set PGSRC to a source tree of PostgreSQL $major." >&2
		exit 1
	fi
	mv "$dir.part/postgresql-$major".*/ "$dir"
	rm -rf "$dir.part"
fi
echo "$dir"
