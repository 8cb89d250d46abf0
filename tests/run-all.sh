#!/bin/bash
# Runs every layer of tests, prints how each went, and ends with one line:
#
#	N passed, M failed
#
#	run-all.sh [LAYER...]			only these layers
#	run-all.sh --quick [LAYER...]	the part that "make check" runs
#	run-all.sh --rest [LAYER...]	all that --quick leaves out
#	run-all.sh --list				the names of the layers
#
# SEEDS: seeds of the simulators (200).  What a layer says is kept in
# build/check/LAYER.log, or below build/check/quick or build/check/rest.
# A layer that is missing, that fails without a failed test, or
# that runs no test at all counts as a failure.  A test that can't be run here says why
# ("skipped: ..."); it counts as skipped, not as passed, and the last line then ends with
# ", K skipped".
#
# Layers run side by side, and so do tests of whole clusters.  One of these that failed only
# by a timeout (t/MtmVerdict.pm decides) is retried alone at the end.  If it passes then,
# it is printed as "flaky NAME" and counts as passed.  Any other failure is final.
#
# MTM_TEST_PASSED: a directory in which to remember that the layers in "skippable" have passed.  They
# are then skipped, and counted as such, until something changes that they depend on (inputs.sh).
#
# MTM_TEST_SLOTS: how many tests with servers run at a time, at least 2 (3, for two processors).
#
# MTM_TEST_DIR: where the servers of the tests keep their data.  Without it that
# is /dev/shm where there is room, else /tmp: what a test waits for should be the
# cluster and not a disk that others keep busy.  A killed server loses no more in
# memory than on a disk, and tests of bad disks make theirs themselves.
set -uo pipefail

tests=$(cd "$(dirname "$0")" && pwd)
logs=$tests/../build/check
seeds=${SEEDS:-200}
slots=${MTM_TEST_SLOTS:-3}
limit_s=${LAYER_LIMIT:-4200}
memory_needed_kb=$((8 * 1024 * 1024))

# Layers of different lanes run side by side, because clusters wait more than they work:
#
#	clusters	one test in each slot that "single" does not use (or JOBS at a time)
#	single		one at a time
#	processor	no clusters, only work: takes what the others leave
#	last		after all clusters
#
# A layer belongs to the quick part, to the rest, or to both: then its Makefile divides the
# tests (part.mk).
#
# Part, lane, name, target and variables of make in the directory of that name
all_layers=(
	"both processor lint check"
	"both processor unit check"
	"rest processor fuzz check"
	"both processor sim sim SEEDS=$seeds"
	"rest processor sim mutations"
	"rest single tools check"
	"both single cli check"
	"quick single packages check"
	"quick single regress check"
	"quick single isolation check"
	"rest single differential check"
	"rest single together check"
	"both clusters t check"
	"rest single manual check"
	"rest single upgrade check JOBS=1"
	"rest single faults robust"
	"rest last faults measured"
)

part=
case ${1:-} in
	--quick | --rest)
		part=${1#--}
		logs=$logs/$part
		shift
		;;
	--list)
		printf '%s\n' "${all_layers[@]}" | awk '!seen[$3]++ { print $3 }'
		exit 0
		;;
esac
layers=()
for layer in "${all_layers[@]}"; do
	[[ -n $part && $layer != both\ * && $layer != $part\ * ]] || layers+=("${layer#* }")
done

# Is there a file system in memory that the servers of a test fit into?
memory_has_room()
{
	local free_kb

	[ "$(stat -f -c %T /dev/shm 2>/dev/null)" = tmpfs ] && [ -w /dev/shm ] || return
	free_kb=$(df --output=avail /dev/shm | tail -n 1)
	[ "$free_kb" -ge $memory_needed_kb ] &&
		[ "$(awk '/^MemAvailable:/ { print $2 }' /proc/meminfo)" -ge $memory_needed_kb ]
}

if [ -z "${MTM_TEST_DIR:-}" ]; then
	MTM_TEST_DIR=/tmp
	memory_has_room && MTM_TEST_DIR=/dev/shm
fi
export MTM_TEST_DIR

# Debian's psql and pgbench in /usr/bin are Perl wrappers, several times slower to start.
PATH=$("${PG_CONFIG:-pg_config}" --bindir):$PATH

# What initdb makes, for copies of it; see tests/tools/initdb
MTM_TEST_INITDB=$(mktemp -d "$MTM_TEST_DIR/mtm-initdb.XXXXXX") || exit 1
export MTM_TEST_INITDB
trap 'rm -rf "$MTM_TEST_INITDB"' EXIT
[ "$(id -u)" != 0 ] || chown postgres "$MTM_TEST_INITDB"

# Those whose tests are retried after a timeout
with_clusters=(t upgrade faults manual)

skippable=(tools fuzz sim-mutations)
passed_dir=${MTM_TEST_PASSED:-}
unset MTM_TEST_PASSED

# Prints "passed failed skipped" of one log; $2: it is of mutants, who fail on purpose.
#
#	prove			Files=3, Tests=40, ...		the sum of tests; with
#					x.t (Wstat: 256 Tests: 5 Failed: 1) for each bad file
#	pg_regress		All 5 tests passed.  2 of 5 tests failed.
#	simulators		sim_x: 200 seeds ok, ...  sim_x: seed 7 failed: ...
#	mutations		MUTATE_X: how it was caught  MUTATE_X: NOT CAUGHT
#	differential	differential: 4 seeds passed, 0 failed
#	fuzz			... mutations, seed 1: ok
count()
{
	awk '
		/^Files=[0-9]+, Tests=[0-9]+/ {
			split($2, t, "="); run += t[2] + 0
		}
		/\(Wstat: [0-9]+.* Tests: [0-9]+ Failed: [0-9]+\)/ {
			n = $0; sub(/.*Failed: /, "", n); n += 0
			# it died, or ran another number of tests than planned
			if (n == 0) { n = 1; run++ }
			failed += n
		}
		/^(\[[0-9:]+\] )?[^ ]+\.(t|sql) \.+ skipped: / { skipped++ }
		/^#? *All [0-9]+ tests passed/ {
			n = $0; sub(/.*All /, "", n); run += n + 0
		}
		/^#? *[0-9]+ of [0-9]+ tests failed/ {
			n = $0; sub(/^#? */, "", n); failed += n + 0
			sub(/^[0-9]+ of /, "", n); run += n + 0
		}
		mutations && /^sim_/ { next }
		/^sim_[a-z_]+: [0-9]+ seeds (ok|passed)/ { run += $2 }
		/^sim_[a-z_]+: seed [0-9]+ failed/ { run++; failed++ }
		/^sim_[a-z_]+: script .* failed/ { run++; failed++ }
		# what a mutant says of itself does not count, only whether it was caught
		/^MUTATE_[A-Za-z_-]+: / { if (!($1 in mutant)) { mutant[$1]; run++ } }
		/^MUTATE_[A-Za-z_-]+: NOT CAUGHT/ { failed++ }
		/^differential: [0-9]+ seeds passed/ { run += $2 + $5; failed += $5 }
		/mutations, seed [0-9]+: ok$/ { run++ }
		END { printf "%d %d %d\n", run - failed, failed, skipped }' mutations="$2" "$1"
}

# What the failed tests of one log said, the end of it if that is long: also where
# only the end of the output is kept, it should tell what failed.
digest()
{
	awk '
		/^Test Summary Report/ { exit }
		/Dubious, test returned|^Failed [0-9]+\/[0-9]+ subtests|\.\.\. FAILED|: seed [0-9]+ failed|: NOT CAUGHT|error: / {
			for (i = (NR > 25 && NR - 25 > shown ? NR - 25 : shown + 1); i < NR; i++)
				print "   " line[i % 32]
			print "   " $0
			shown = NR
		}
		{ line[NR % 32] = substr($0, 1, 200) }' "$1" | grep -vE '^   (ok |\[[0-9:]+\] .* ok )' | tail -n 40
}

# The names of the failed files of one log, and the first lines of the first failed assertions
first_failures()
{
	grep -E '^[^ ]+ +\(Wstat' "$1" | head -n 6
	grep -m 2 -A 4 '#   Failed test' "$1" | cut -c 1-300
}

# label, passed, failed, skipped, seconds
summary()
{
	printf '%-14s %6d passed %4d failed%s %5d s' "$1" "$2" "$3" "$([ "$4" = 0 ] || printf ' %4d skipped' "$4")" "$5"
}

# Runs the tests of a layer; how that ended stays in LABEL.end, while it runs its process
# is in LABEL.pid
run_layer()
{
	local label=$1 name=$2 started=$SECONDS log=$logs/$1.log rc figures inputs

	shift 2
	printf '\n== %s\n' "$label"
	if [ ! -e "$tests/$name/Makefile" ]; then
		echo "tests/$name is missing"
		echo "missing 0" >"$logs/$label.end"
		return
	fi
	if [[ -n $passed_dir && " ${skippable[*]} " == *" $label "* ]] && inputs=$("$tests/inputs.sh" "$name"); then
		if [ -e "$passed_dir/$label-$inputs" ]; then
			echo "skipped: nothing that it depends on has changed since it passed"
			echo "unchanged 0" >"$logs/$label.end"
			return
		fi
		echo "$inputs" >"$logs/$label.inputs"
	fi
	# shellcheck disable=SC2016
	PART=$part MTM_TEST_TIMEOUTS=$logs/$label.timeouts MTM_TEST_WAITS=$logs/$label.waits \
		sh -c 'echo $$ >"$0"; exec "$@"' "$logs/$label.pid" timeout -k 30 "$limit_s" \
		make -k -j"$(nproc)" --no-print-directory -C "$tests/$name" "$@" </dev/null 2>&1 | tee "$log"
	rc=${PIPESTATUS[0]}
	rm "$logs/$label.pid"
	echo "$rc $((SECONDS - started))" >"$logs/$label.end"
	read -r -a figures < <(count "$log" "$([[ $label == *mutations ]] && echo 1)")
	echo "-- $(summary "$label" "${figures[@]}" $((SECONDS - started)))"
}

# Who is interrupted ends what runs: the lanes would go on
interrupted()
{
	local file

	# shellcheck disable=SC2046
	kill $(jobs -p)
	for file in "$logs"/*.pid; do
		[ ! -e "$file" ] || kill "$(cat "$file")"
	done
	exit 130
}

# The layers of a lane, one after the other.  What the clusters say is shown as it comes,
# the rest when a layer has ended.
run_lane()
{
	local lane=$1 layer words

	for layer in "${layers[@]}"; do
		read -r -a words <<<"$layer"
		if [ "${words[0]}" != "$lane" ] || ! is_wanted "${words[1]}"; then
			continue
		elif [ "$lane" = clusters ] || [ "$lane" = last ]; then
			run_layer "$(label_of "${words[@]}")" "${words[@]:1}"
		else
			run_layer "$(label_of "${words[@]}")" "${words[@]:1}" >"$logs/$lane.part" 2>&1
			cat "$logs/$lane.part"
		fi
	done
	rm -f "$logs/$lane.part"
}

passes_alone()
{
	local directory=$1 file=$2 log=$3

	printf '\n-- %s again, alone\n' "$file" >>"$log"
	timeout -k 30 "$limit_s" make --no-print-directory -C "$directory" check TESTS="$file" </dev/null >>"$log" 2>&1
}

judge_layer()
{
	local label=$1 name=$2 log=$logs/$1.log rc seconds passed failed skipped file

	# none: its lane has died
	read -r rc seconds 2>/dev/null <"$logs/$label.end" || { rc=125; seconds=0; }
	if [ "$rc" = missing ]; then
		total_failed=$((total_failed + 1))
		report+=("$(printf '%-14s missing' "$label")")
		return
	fi
	if [ "$rc" = unchanged ]; then
		total_skipped=$((total_skipped + 1))
		report+=("$(printf '%-14s skipped: unchanged since it passed' "$label")")
		return
	fi
	judged_logs+=("$log")
	# Retries can clear a layer only if it ran to its end: make exits with 2 then.
	if [ "$rc" = 2 ] && [[ " ${with_clusters[*]} " == *" $name "* ]] && ! grep -q 'Further testing stopped' "$log"; then
		rm -f "$log.again"
		while read -r file; do
			grep -qsxF "$file" "$logs/$label.timeouts" || continue
			passes_alone "$tests/$name" "$file" "$log.again" || continue
			flaky+=("flaky $file")
			# not counted as failed any more
			sed -i "s|^$file *(Wstat|$file passed alone (|" "$log"
			rc=0
		done < <(sed -nE 's/^([^ ]+\.t) +\(Wstat: .*/\1/p' "$log")
	fi
	read -r passed failed skipped < <(count "$log" "$([[ $label == *mutations ]] && echo 1)")
	if [ "$rc" != 0 ] && [ "$failed" = 0 ]; then
		failed=1
	elif [ "$passed" = 0 ] && [ "$failed" = 0 ] && [ "$skipped" = 0 ]; then
		echo "tests/$name ran no test"
		failed=1
	fi
	[ "$rc" = 124 ] && echo "tests/$name was ended after $limit_s s"
	if [ "$failed $skipped" = "0 0" ] && [ -e "$logs/$label.inputs" ] &&
		[ "$(cat "$logs/$label.inputs")" = "$("$tests/inputs.sh" "$name")" ]; then
		touch "$passed_dir/$label-$(cat "$logs/$label.inputs")"
	fi
	total_passed=$((total_passed + passed))
	total_failed=$((total_failed + failed))
	total_skipped=$((total_skipped + skipped))
	report+=("$(summary "$label" "$passed" "$failed" "$skipped" "$seconds")")
	[ "$failed" = 0 ] || failures+=("$label" "$(digest "$log")")
	[ "$failed" = 0 ] || reasons+=("$(first_failures "$log")")
}

wanted=("$@")
is_wanted()
{
	[[ " ${layers[*]}" =~ (clusters|single|processor|last)\ $1\  ]] || return
	[ ${#wanted[@]} = 0 ] || [[ " ${wanted[*]} " == *" $1 "* ]]
}

label_of()
{
	[ "$3" = check ] && echo "$2" || echo "$2-$3"
}

mkdir -p "$logs"
rm -f "$logs"/*.end "$logs"/*.pid "$logs"/*.timeouts "$logs"/*.waits "$logs"/*.inputs
flaky=()
total_passed=0
total_failed=0
total_skipped=0
report=()
failures=()
reasons=()
judged_logs=()

# Several layers use the tools: made before any of them would do it beside another
make -j"$(nproc)" --no-print-directory -C "$tests/tools" all >"$logs/tools-all.log" 2>&1 || true

trap interrupted INT TERM
{
	# a layer of clusters will wait for these
	renice -n 10 $BASHPID >/dev/null
	! is_wanted upgrade || make --no-print-directory -C "$tests/upgrade" releases >"$logs/releases.log" 2>&1
	renice -n 19 $BASHPID >/dev/null
	run_lane processor
} &
processor=$!
rm -rf "$logs/slots"
mkdir "$logs/slots"
for ((slot = 1; slot <= slots; slot++)); do
	touch "$logs/slots/$slot"
done
# One slot belongs to "single" until that ends.
exec 8<"$logs/slots/1"
flock -n 8
if [ -n "${JOBS:-}" ]; then
	run_lane clusters &
else
	JOBS=$slots SLOTS=$logs/slots run_lane clusters &
fi
clusters=$!
{
	run_lane single
	flock -u 8
} &
wait "$clusters" $!
run_lane last &
wait $! "$processor"

for layer in "${layers[@]}"; do
	read -r -a words <<<"$layer"
	if is_wanted "${words[1]}"; then
		judge_layer "$(label_of "${words[@]}")" "${words[1]}"
	fi
done
if [ ${#report[@]} = 0 ]; then
	echo "there is no such layer: $*" >&2
	exit 1
fi

[ ${#judged_logs[@]} = 0 ] || "$tests/tools/slowest" "${judged_logs[@]}"
printf '\n== all layers in %d s, data in %s\n' $SECONDS "$MTM_TEST_DIR"
[ ${#failures[@]} = 0 ] || printf '%s\n' "what failed:" "${failures[@]}" ""
printf '%s\n' "${report[@]}"
[ ${#reasons[@]} = 0 ] || printf '%s\n' "" "${reasons[@]}"
[ ${#flaky[@]} = 0 ] || printf '%s\n' "" "${flaky[@]}"
printf '\n%d passed, %d failed%s\n' "$total_passed" "$total_failed" \
	"$([ "$total_skipped" = 0 ] || printf ', %d skipped' "$total_skipped")"
[ "$total_failed" = 0 ]
