#!/bin/bash
# Prints the directory of a python3 that has psycopg2 and the version in .python-version.
#
# It is a virtual environment in the cache.  Its interpreter is the one in PATH, or else conda-forge's, which
# micromamba installs.
set -euo pipefail

top=$(cd "$(dirname "$0")/../.." && pwd)
version=$(<"$top/.python-version")
requirements=$top/tests/versions/requirements.txt
phase=$top/scripts/phase.sh

umask 022
cache=$("$top/scripts/cache-dir.sh" python)
prefix=$cache/$version-$(cksum <"$requirements" | cut -d' ' -f1)
exec 9>"$prefix.lock"
flock 9

# pyenv follows .python-version only inside the checkout.
cd "$top"
if [ ! -e "$prefix/complete" ] || [ ! -x "$prefix/bin/python3" ]; then
	python=python$version
	if ! "$python" -c 'import ensurepip' 2>/dev/null; then
		if ! command -v micromamba >/dev/null; then
			printf '%s\n' "These tests need Python $version." \
				"Put $python into PATH, or install micromamba to use conda-forge's build." >&2
			exit 1
		fi
		rm -rf "$prefix-conda"
		"$phase" "Installing Python $version from conda-forge" \
			micromamba create -q -y -p "$prefix-conda" --override-channels -c conda-forge "python=$version" >&2
		python=$prefix-conda/bin/python3
	fi
	"$python" -m venv --clear "$prefix"
	"$phase" "Installing psycopg2" "$prefix/bin/python3" -m pip install -q -r "$requirements" >&2
	touch "$prefix/complete"
fi
echo "$prefix/bin"
