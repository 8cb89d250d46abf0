#!/bin/bash
# Runs all cluster tests on major versions of PostgreSQL that provide.sh installs.  See
# README.md for LAYERS, TESTS, JOBS and PART.
#
#	run.sh [MAJOR...]		by default, all supported ones except the one that "make check" tests
#	run.sh --list			only print those
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)
supported=(15 16 17 18)

if [ -n "${TESTS:-}" ]; then
	read -r -a layers <<<"${LAYERS:-t}"
else
	read -r -a layers <<<"${LAYERS:-regress isolation t}"
	unset TESTS
	export WITH_LOADS=${WITH_LOADS-1}
fi

list=
if [ "${1:-}" = --list ]; then
	list=yes
	shift
fi
if [ $# = 0 ]; then
	own=$("${PG_CONFIG:-pg_config}" --version | sed -E 's/^PostgreSQL ([0-9]+).*/\1/')
	for major in "${supported[@]}"; do
		[ "$major" = "$own" ] || set -- "$@" "$major"
	done
fi

if [ -n "$list" ]; then
	echo "$@"
	exit 0
fi

# Report a missing server now, rather than after the tests of the others.
for major in "$@"; do
	"$here/provide.sh" --server "$major"
done

failed=()
for major in "$@"; do
	printf '\n==== PostgreSQL %s\n' "$major"
	"$here/provide.sh" "$major" tests/run-all.sh ${PART:+"--$PART"} "${layers[@]}" || failed+=("$major")
done
if [ ${#failed[@]} -gt 0 ]; then
	printf '\nfailed with PostgreSQL %s\n' "${failed[*]}" >&2
	exit 1
fi
printf '\nall passed with PostgreSQL %s\n' "$*"
