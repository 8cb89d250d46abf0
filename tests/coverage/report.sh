#!/bin/bash
# Reports which code the last "tests/run --coverage" has reached, into build/coverage.  Run it in
# the instrumented copy of the checkout, with the variables of environment.sh.
set -euo pipefail

results=$(dirname "$COVERAGE_COUNTERS")
objects=(cli/mtm)
for library in ext/*/*.so; do
	objects+=(-object "$library")
done
llvm-profdata merge -sparse -o "$results/merged.profdata" "$COVERAGE_COUNTERS"/*.profraw
options=(-instr-profile "$results/merged.profdata" -ignore-filename-regex '/include/')
llvm-cov show "${options[@]}" -format html -output-dir "$results/html" "${objects[@]}"
llvm-cov export "${options[@]}" -format lcov "${objects[@]}" | tests/coverage/report.pl "$COVERAGE_TREE" | tee "$results/report.txt"
echo "Every line is shown in $results/html/index.html"
