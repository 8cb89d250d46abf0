#!/bin/bash
# Prints the directory of a python3 that has psycopg2 and is not older than .python-version.
#
# That is the python3 in PATH if it qualifies, and otherwise conda-forge's, which micromamba installs
# in the cache.  conda-forge has no psycopg2 for Python 3.15, hence 3.14 in .python-version.
set -euo pipefail

top=$(cd "$(dirname "$0")/../.." && pwd)
version=$(<"$top/.python-version")

if python3 -c "import sys, psycopg2; sys.exit(sys.version_info < (${version/./, }))" 2>/dev/null; then
	dirname "$(command -v python3)"
	exit 0
fi
if ! command -v micromamba >/dev/null; then
	printf '%s\n' "These tests need Python $version or later with psycopg2." \
		"Put such a python3 into PATH, or install micromamba to use conda-forge's build." >&2
	exit 1
fi

umask 022
prefix=$("$top/scripts/cache-dir.sh" python)/$version
exec 9>"$prefix.lock"
flock 9

# The environment has PostgreSQL's programs too, which must stay out of PATH.
if [ ! -e "$prefix/path/python3" ]; then
	rm -rf "$prefix"
	"$top/scripts/phase.sh" "Installing Python $version from conda-forge" \
		micromamba create -q -y -p "$prefix" --override-channels -c conda-forge "python=$version" psycopg2 >&2
	mkdir "$prefix/path"
	ln -s ../bin/python3 "$prefix/path"
fi
echo "$prefix/path"
