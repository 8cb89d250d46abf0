#!/bin/bash
# Fetches PostgreSQL's source, for its tests, and prints the directory it is in.
#
#	fetch.sh DIR
#
# PGSRC: a source tree to use instead.  The source package comes from where this
# machine gets its packages: its own configured sources, read as deb-src.  The
# newest version of the server's major version that can be had is taken; it need
# not be the server's minor version, since results are compared with results.
set -euo pipefail

dir=$(mkdir -p "$1" && cd "$1" && pwd)
major=$(pg_config --version | sed -E 's/^PostgreSQL ([0-9]+).*/\1/')

if [ -n "${PGSRC:-}" ]; then
	if [ ! -e "$PGSRC/src/test/regress/parallel_schedule" ]; then
		echo "PGSRC: $PGSRC is not a source tree of PostgreSQL" >&2
		exit 1
	fi
	(cd "$PGSRC" && pwd)
	exit
fi
ready=$(find "$dir" -maxdepth 1 -type d -name "postgresql-$major.*" | sort -V | tail -1)
if [ -n "$ready" ]; then
	echo "$ready"
	exit
fi

"$(dirname "$0")/../../scripts/fetch-source.sh" "$dir" "postgresql-$major" >"$dir/fetch.log" 2>&1 || true

tarball=$(find "$dir" -maxdepth 1 -name "postgresql-${major}_*.orig.tar.*" | sort -V | tail -1)
if [ -z "$tarball" ]; then
	echo "the source package postgresql-$major cannot be fetched; $dir/fetch.log says why" >&2
	echo "Set PGSRC to a source tree of PostgreSQL $major." >&2
	exit 1
fi
tar -xf "$tarball" -C "$dir"
find "$dir" -maxdepth 1 -type d -name "postgresql-$major.*" | sort -V | tail -1
