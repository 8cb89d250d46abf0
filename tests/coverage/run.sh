#!/bin/bash
# Runs tests on an instrumented build, and reports which code they reach.
#
#	run.sh [LAYER...]		these layers of tests/run-all.sh; by default all that run the product
#	run.sh --report			only report on the last run
#
# The results are in build/coverage.  There is no threshold, and a failed test does not
# stop the report; the exit code is that of the tests.
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)
top=$(cd "$here/../.." && pwd)
results=$top/build/coverage
major=$("${PG_CONFIG:-pg_config}" --version | sed -E 's/^PostgreSQL ([0-9]+).*/\1/')
export COVERAGE_TREE=$top/build/versions/$major COVERAGE_COUNTERS=$results/counters
rc=0

# The command runs as root and as the servers' owner, and both must be able to count.
if [ "${1:-}" = --inside ]; then
	shift
	rm -f "$COVERAGE_COUNTERS"/*
	(umask 0 && cli/mtm --version)
	exec tests/run-all.sh "$@"
fi

if [ "${1:-}" != --report ]; then
	[ $# -gt 0 ] || set -- unit sim cli regress isolation differential t manual upgrade faults
	rm -rf "$results"
	mkdir -p "$results/bin"
	mkdir -m 777 "$COVERAGE_COUNTERS"
	ln -s "$here/cc" "$results/bin/cc"
	ln -s "$here/cc" "$results/bin/gcc"
	# With flags of its own, provide.sh does not mix these objects with ordinary ones.
	PATH=$results/bin:$PATH COPT=-DMTM_COVERAGE \
		"$top/tests/versions/provide.sh" "$major" "$here/run.sh" --inside "$@" || rc=$?
fi

objects=("$COVERAGE_TREE/cli/mtm")
for library in "$COVERAGE_TREE"/ext/*/*.so; do
	objects+=(-object "$library")
done
llvm-profdata merge -sparse -o "$results/merged.profdata" "$COVERAGE_COUNTERS"/*.profraw
options=(-instr-profile "$results/merged.profdata" -ignore-filename-regex '/include/')
llvm-cov show "${options[@]}" -format html -output-dir "$results/html" "${objects[@]}"
llvm-cov export "${options[@]}" -format lcov "${objects[@]}" | "$here/report.pl" "$COVERAGE_TREE" | tee "$results/report.txt"
echo "Every line is shown in $results/html/index.html"
exit "$rc"
