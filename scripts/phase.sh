#!/bin/bash
# Runs a command quietly: prints one line with the label and the time taken, on standard error.
#
#	phase.sh LABEL COMMAND...
#
# The command gets no input.  Its output goes to build/log/, in a file named after the label, whose
# end is shown if the command fails.  The exit code is the command's.
set -u

[ $# -ge 2 ] || { echo "usage: phase.sh LABEL COMMAND..." >&2; exit 2; }
label=$1
shift

name=${label,,}
name=${name//[^a-z0-9]/-}
dir=$(cd "$(dirname "$0")/.." && pwd)/build/log
# After a build as root, the directory is not writable for other users.
mkdir -p "$dir" 2>/dev/null && [ -w "$dir" ] || dir=
log=$(mktemp "${dir:-${TMPDIR:-/tmp}}/$name.XXXXXX.log") || exit 1

# A terminal shows the label at once.  The result replaces the whole line, in case another
# phase has written to it since.
erase=
if [ -t 2 ] && [ "${TERM:-dumb}" != dumb ]; then
	erase=$'\r\e[K'
	printf '%s' "$erase$label ... " >&2
fi

# cat writes the text at once.  printf writes line by line, which mixes the reports of two phases.
report()
{
	cat <<<"$erase$label ... $1" >&2
}

# Ending by the signal, rather than with an exit code, stops a calling shell too.
trap 'report "interrupted; the log is in $log"; trap - INT; kill -INT $$' INT

SECONDS=0
"$@" </dev/null >"$log" 2>&1
code=$?

if [ $code != 0 ]; then
	report "failed after $SECONDS s"$'\n'"$(tail -n 40 "$log")"$'\n'"The full log is in $log"
	exit $code
fi
report "$SECONDS s"
if [ -n "$dir" ]; then
	mv -f "$log" "$dir/$name.log" || true
else
	rm -f "$log"
fi
