# shellcheck shell=bash disable=SC2154
# Sourced by ../versions/provide.sh --coverage: selects the instrumenting compiler, and resets the counters.

"$top/scripts/install-packages.sh" coverage
rm -rf "$top/build/coverage"
mkdir -p "$top/build/coverage/bin"
ln -s "$top/tests/coverage/cc" "$top/build/coverage/bin/cc"
ln -s "$top/tests/coverage/cc" "$top/build/coverage/bin/gcc"
export COVERAGE_TREE=$tree COVERAGE_COUNTERS=$top/build/coverage/counters PATH=$top/build/coverage/bin:$PATH
mkdir -m 777 "$COVERAGE_COUNTERS"
