#!/bin/bash
# Runs every suite in its longest form, for "make check-release".
#
#	release.sh [--list]
#
# Each directory of tests/ gives these steps:
#
#	a layer of run-all.sh					"run-all.sh NAME"
#	a Makefile with "release-steps"			one "make" for each line of arguments that this target prints
#	any other Makefile						"make check"
#	no Makefile								one "prove" for each *.t
#
# A step runs the tests of its directory.  If it runs only some, or those of other directories,
# its line ends with "# PATH...", relative to tests/.
#
# A step that fails does not stop the others.  If all its failures are timeouts (t/MtmVerdict.pm), it
# runs once more.  build/release has the output of each step.  For those that passed, it also has a
# checksum of what they depend on (inputs.sh), and later runs skip them as long as that is the same.
#
# STEP_LIMIT: seconds after which a step fails (six hours).
set -uo pipefail
shopt -s nullglob

cd "$(dirname "$0")/.." || exit 1
state=build/release

# A release is not tested with a selection that was meant for another command.
unset MAKEFLAGS MAKELEVEL MFLAGS TESTS LAYERS PART VERSIONS APPS TARGETS KINDS RELEASE SEEDS CONSISTENCY WITH_LOADS \
	TOOLS ROLE WORKAROUNDS DEBEZIUM_PROPERTIES MTM_TEST_CLUSTER MTM_TEST_PARALLEL MTM_TEST_DELEGATION MTM_TEST_PASSED
limit_s=${STEP_LIMIT:-21600}

fail()
{
	printf '%s\n' "$@" >&2
	exit 1
}

# Prints one shell command a line.  The layers come first, because they find most faults soonest.
find_steps()
{
	local layers directory arguments files

	layers=$(tests/run-all.sh --list) || return
	# The release-steps of these two contain all their tests.
	sed -E '/^(t|upgrade)$/d; s|^|tests/run-all.sh |' <<<"$layers"
	for directory in tests/*/; do
		directory=${directory%/}
		if [ ! -e "$directory/Makefile" ]; then
			files=("$directory"/*.t)
			[ ${#files[@]} = 0 ] || printf 'prove %q\n' "${files[@]}"
		elif grep -q '^release-steps:' "$directory/Makefile"; then
			arguments=$(make -s -C "$directory" release-steps) || return
			sed -n "s|^.|make -C $directory &|p" <<<"$arguments"
		elif ! grep -qxF "${directory#tests/}" <<<"$layers"; then
			echo "make -C $directory check"
		fi
	done
}

# The checksum of what a step depends on
inputs_of()
{
	local words paths

	read -r -a words <<<"$1"
	case $1 in
		*" # "*) read -r -a paths <<<"${1##* # }" ;;
		make*) paths=("${words[2]#tests/}") ;;
		*) paths=("${words[1]#tests/}") ;;
	esac
	tests/inputs.sh "${paths[@]}"
}

# Where a step's files are kept, without their suffixes
name_of()
{
	echo "$state/$(sha256sum <<<"${1% # *}" | cut -c 1-16)"
}

attempt()
{
	local step=$1 name=$2

	: >"$name.timeouts"
	# A server that a test leaves behind must not hold the lock.
	MTM_TEST_TIMEOUTS=$PWD/$name.timeouts LAYER_LIMIT=$limit_s \
		timeout -k 60 "$limit_s" bash -c "$step" </dev/null >"$name.log" 2>&1 9>&- &
	wait $!
}

# run-all.sh retries its tests itself, and records none here.
only_timed_out()
{
	local name=$1

	[ -s "$name.timeouts" ] && ! grep -q 'Further testing stopped' "$name.log" &&
		[ "$(sed -nE 's/^([^ ]+\.t) +\(Wstat: .*/\1/p' "$name.log" | sort)" = "$(sort "$name.timeouts")" ]
}

# timeout has put the step into a process group of its own, which the terminal does not signal.
interrupted()
{
	# shellcheck disable=SC2046
	kill $(jobs -p) 2>/dev/null
	wait
	exit 130
}

found=$(find_steps) || fail "could not find the steps"
if [ "${1:-}" = --list ]; then
	echo "$found"
	exit 0
fi
[ $# = 0 ] || fail "usage: release.sh [--list]"
mapfile -t steps <<<"$found"

mkdir -p "$state"
exec 9>"$state.lock"
flock -n 9 || fail "make check-release is already running in $PWD"
product=$(tests/inputs.sh) || fail "could not identify the sources" "make check-release needs a Git checkout."

trap interrupted INT TERM HUP
number=0
for step in "${steps[@]}"; do
	name=$(name_of "$step")
	started=$SECONDS
	printf '[%d/%d] %s: ' $((++number)) ${#steps[@]} "${step% # *}"
	inputs=$(inputs_of "$step") || fail "could not find what this step depends on"
	if grep -qsxF "$inputs" "$name.passed"; then
		echo "passed earlier"
		continue
	fi

	rm -f "$name.passed" "$name.first"
	attempt "$step" "$name"
	rc=$?
	if [ $rc != 0 ] && [ $rc != 124 ] && only_timed_out "$name"; then
		printf 'timed out, trying again: '
		mv "$name.log" "$name.first"
		attempt "$step" "$name"
		rc=$?
	fi
	# The following steps would test the old build.
	[ "$(tests/inputs.sh)" = "$product" ] || fail "the product's sources have changed during this step; see \"git status\""
	if [ $rc != 0 ]; then
		echo "FAILED after $((SECONDS - started)) s"
		tail -n 20 "$name.log" | sed 's/^/   /'
	elif [ "$(inputs_of "$step")" != "$inputs" ]; then
		echo "not counted, because its files have changed meanwhile"
	else
		echo "$inputs" >"$name.passed"
		echo "passed in $((SECONDS - started)) s"
	fi
done

# The verdict is about the files as they are now.
failures=()
logs=()
flaky=()
for step in "${steps[@]}"; do
	name=$(name_of "$step")
	logs+=("$name.log")
	if [ ! -e "$name.passed" ]; then
		failures+=("failed: ${step% # *} (see $name.log)")
	elif [ "$(cat "$name.passed")" != "$(inputs_of "$step")" ]; then
		failures+=("changed since it passed: ${step% # *}")
	elif [ -e "$name.first" ]; then
		flaky+=("flaky ${step% # *} (see $name.first)")
	fi
done

echo
sed -nE 's/^(\[[0-9:]+\] )?([^ ]+) \.+ skipped: /skipped: \2: /p; /^flaky /p' "${logs[@]}" | sort -u
[ $((${#flaky[@]} + ${#failures[@]})) = 0 ] || printf '%s\n' "${flaky[@]}" "${failures[@]}"
echo "$((${#steps[@]} - ${#failures[@]})) steps passed, ${#failures[@]} failed"
[ ${#failures[@]} = 0 ]
