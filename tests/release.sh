#!/bin/bash
# Runs every suite in its longest form, for "make check-release".
#
#	release.sh [--list]
#
# Nothing here names a suite.  Each directory of tests/ gives these steps:
#
#	a layer of run-all.sh					"run-all.sh NAME"
#	a Makefile with "release-steps"			one "make" for each line of arguments that this target prints
#	any other Makefile						"make check"
#	no Makefile								one "prove" for each *.t
#
# A step that fails does not stop the others.  build/release has the output of each step and
# remembers those that passed, which the next run skips.  It is emptied when the commit, the
# working tree or the version of PostgreSQL has changed.
#
# STEP_LIMIT: seconds after which a step fails (six hours).
set -uo pipefail
shopt -s nullglob

cd "$(dirname "$0")/.." || exit 1
state=build/release

# A release is not tested with a selection that was meant for another command.
unset MAKEFLAGS MAKELEVEL MFLAGS TESTS LAYERS PART VERSIONS APPS TARGETS KINDS RELEASE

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
	sed 's|^|tests/run-all.sh |' <<<"$layers"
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

checksum()
{
	sha256sum | cut -c 1-16
}

# Identifies what is being tested
subject()
{
	{
		git rev-parse HEAD &&
			git diff --binary HEAD &&
			git ls-files -z --others --exclude-standard | xargs -0r sha256sum -- &&
			"${PG_CONFIG:-pg_config}" --version
	} | checksum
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

mkdir -p build
exec 9>"$state.lock"
flock -n 9 || fail "make check-release is already running in $PWD"
tested=$(subject) || fail "could not identify the commit" "make check-release needs a Git checkout."
if [ "$(cat "$state/subject" 2>/dev/null)" != "$tested" ]; then
	rm -rf "$state"
	mkdir "$state" && echo "$tested" >"$state/subject" || exit 1
fi

trap interrupted INT TERM HUP
failures=()
number=0
for step in "${steps[@]}"; do
	name=$state/$(checksum <<<"$step")
	started=$SECONDS
	printf '[%d/%d] %s: ' $((++number)) ${#steps[@]} "$step"
	if [ -e "$name.passed" ]; then
		echo "passed earlier"
		continue
	fi

	# A server that a test leaves behind must not hold the lock.
	timeout -k 60 "${STEP_LIMIT:-21600}" bash -c "$step" </dev/null >"$name.log" 2>&1 9>&- &
	wait $!
	rc=$?
	[ "$(subject)" = "$tested" ] || fail "the working tree has changed during this step; see \"git status\""
	if [ $rc = 0 ]; then
		touch "$name.passed"
		echo "passed in $((SECONDS - started)) s"
	else
		echo "FAILED after $((SECONDS - started)) s"
		tail -n 20 "$name.log" | sed 's/^/   /'
		failures+=("failed: $step (see $name.log)")
	fi
done

echo
sed -nE 's/^(\[[0-9:]+\] )?([^ ]+) \.+ skipped: /skipped: \2: /p' "$state"/*.log | sort -u
[ ${#failures[@]} = 0 ] || printf '%s\n' "${failures[@]}"
echo "$((${#steps[@]} - ${#failures[@]})) steps passed, ${#failures[@]} failed"
[ ${#failures[@]} = 0 ]
