# shellcheck shell=bash
# free_port FIRST COUNT: sets $port to the first of COUNT free ports in a row, at FIRST or
# behind it.  They stay reserved until this shell exits, by the same locks as free_ports()
# in t/MtmServer.pm takes, so do not call it in a subshell.  To be sourced.
free_port()
{
	local first=$1 count=$2 next lock locks=()

	port=$first
	for ((next = first; next < first + 300; next++)); do
		if exec {lock}>>"/tmp/.mtm-test-port-$next"; then
			locks+=("$lock")
			if flock -n "$lock" && ! (: <>"/dev/tcp/127.0.0.1/$next") 2>/dev/null; then
				((next - port + 1 < count)) || return 0
				continue
			fi
		fi
		for lock in "${locks[@]}"; do
			exec {lock}>&-
		done
		locks=()
		port=$((next + 1))
	done
	echo "no $count free ports from $first on" >&2
	return 1
}
