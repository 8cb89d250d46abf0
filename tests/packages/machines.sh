# shellcheck shell=bash
# Machines that are copies of this new system, and a reader who types the guide's commands into them; for guide.sh to source.
#
# Each machine has its own files, processes, host name and address.  They share /srv/backup, like a network
# file system.  No systemd runs there, so systemctl is a stand-in that calls Debian's own scripts.

pages=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
declare -A init_of
declare -A accounted

make_network()
{
	ip link add bridge type bridge
	ip link set bridge up
	mkdir -p /machines /srv/backup
	mount -t tmpfs tmpfs /machines
	install -d -o postgres /machines/backup
	cat >/usr/local/bin/systemctl <<'END'
#!/bin/bash
case $1:$2 in
	start:postgresql@* | stop:postgresql@* | restart:postgresql@*) name=${2#*@} && exec pg_ctlcluster "${name%%-*}" "${name#*-}" "$1" ;;
	start:* | stop:* | reload:*) exec "/etc/init.d/$2" "$1" ;;
	*) exec /bin/systemctl "$@" ;;
esac
END
	chmod +x /usr/local/bin/systemctl
}

# on MACHINE SCRIPT: as root, who keeps the variables of libpq from one script to the next
on()
{
	nsenter --target "${init_of[$1]}" --all --root --wd env -i HOME=/root LC_ALL=C.UTF-8 DEBIAN_FRONTEND=noninteractive \
		PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin SHELL=/bin/bash bash -e -o pipefail -c "cd; . ./.variables
$2
export -p | sed -n '/ PG/p' >~/.variables"
}

# new_machine NAME ADDRESS: with the package files in root's home
new_machine()
{
	local dir=/machines/$1

	mkdir -p "$dir"/{upper,work,root}
	unshare --mount --net --uts --ipc --pid --fork --kill-child bash -euc '
		mount -t overlay -o "lowerdir=/,upperdir=$0/upper,workdir=$0/work" overlay "$0/root"
		mount -t proc proc "$0/root/proc"
		mount --rbind /dev "$0/root/dev"
		mount -t tmpfs tmpfs "$0/root/dev/shm"
		mount --bind /machines/backup "$0/root/srv/backup"
		touch "$0/root/root/.variables"
		# It must reap the daemons that have ended.
		exec chroot "$0/root" bash -c "cd /; touch /started; sleep infinity & wait"' "$dir" 2>"$dir/log" &
	disown
	eventually "$1 starts" bash -c "cat $dir/log; test -e $dir/upper/started"
	init_of[$1]=$(tr -d ' ' <"/proc/$!/task/$!/children")
	ip link add "$1" master bridge up type veth peer name eth0 netns "${init_of[$1]}"
	on "$1" "hostname $1; ip link set lo up; ip link set eth0 up; ip address add $2/8 dev eth0; ln -s /packages/*.deb .
		printf '%s\n' '127.0.0.1 localhost' '$2 $1' '10.0.0.1 db1.example.com' '10.0.0.12 lb2' >/etc/hosts
		echo 'APT::Get::Assume-Yes true;' >/etc/apt/apt.conf.d/yes"
}

lose_machine()
{
	ip link delete "$1"
	kill -KILL "${init_of[$1]}"
	unset "init_of[$1]"
}

# eventually WHAT COMMAND...
eventually()
{
	local what=$1 began=$SECONDS

	shift
	until "$@" >/root/polled 2>&1; do
		[ $((SECONDS - began)) -lt 180 ] || { cat /root/polled >&2; fail "timed out: $what"; }
		sleep 0.3
	done
}

# Writes each code block of the guide to /root/blocks/PAGE.N.  Of a block with prompts, only the commands remain.
extract_blocks()
{
	mkdir /root/blocks
	(cd "$pages" && awk '
		FNR == 1 { inside = 0 }
		/^ *```/ { inside = !inside; first = 1; file = "/root/blocks/" FILENAME "." FNR; next }
		!inside { next }
		first { prompts = /^\$ /; first = 0 }
		!prompts || continued || sub(/^\$ /, "") { print >file; continued = /\\$/ }' ./*.md)
}

# find_block PAGE TEXT: sets $block to the file of the first block that contains the text
find_block()
{
	block=$(grep -lF -e "$2" /root/blocks/"$1".* | sort -t . -k 3n | sed -n 1p) || fail "$1 has no example with: $2"
	accounted[$block]=yes
}

# The commands of $block, for the PostgreSQL of this system and with the caller's $EDIT, a script for sed
commands()
{
	sed -E -e "s,(postgresql[-@/]|--stop )18,\\1${version:?},g" -e "${EDIT:-}" "$block"
}

# in_terminal MACHINE SCRIPT: $ANSWER is typed at its prompts.  The output is in /root/said.
in_terminal()
{
	local rc=0

	on "$1" 'cat >typed' <<<"set -e -o pipefail; . ~/.variables
$2
export -p | sed -n '/ PG/p' >~/.variables"
	# A prompt for a password discards what was typed before it.
	on "$1" 'timeout 300 script --echo never -qec "bash typed" /dev/null; exit' >/root/said 2>&1 \
		< <(while echo "${ANSWER:-yes}"; do sleep 0.5; done 2>/dev/null) || rc=$?
	[ $rc = 0 ] || { printf '%s\n\n' "$2" >&2; cat /root/said >&2; fail "exit code $rc on $1"; }
}

# types MACHINE PAGE TEXT
types()
{
	find_block "$2" "$3"
	in_terminal "$1" "$(commands)"
	ok "$2 on $1: $3"
}

# types_with_proxy PROXY NODE PAGE TEXT: mtm on the one machine, and the other commands on the other
types_with_proxy()
{
	local lines line

	find_block "$3" "$4"
	mapfile -t lines < <(commands | sed -e ':a' -e '/\\$/{N; s/\\\n//; ba}')
	for line in "${lines[@]}"; do
		if [[ $line = 'mtm '* ]]; then in_terminal "$1" "$line"; else in_terminal "$2" "$line"; fi
	done
	ok "$3 on $1 and $2: $4"
}

# types_sql MACHINE PAGE TEXT: in $DATABASE, or else in postgres
types_sql()
{
	find_block "$2" "$3"
	commands | on "$1" "cd /; runuser -u postgres -- env PGOPTIONS=-cclient_min_messages=warning psql -X -q -v ON_ERROR_STOP=1 -d ${DATABASE:-postgres} >/dev/null"
	ok "$2 on $1: $3"
}

sees()
{
	grep -q -e "$1" /root/said || { cat /root/said >&2; fail "the output lacks: $1"; }
}

# not_here PAGE TEXT...: accounts for blocks that are not typed; for all of the page without a text
not_here()
{
	local page=$1 text

	shift
	for text in "$@"; do
		find_block "$page" "$text"
	done
	[ $# -gt 0 ] || for block in /root/blocks/"$page".*; do
		accounted[$block]=yes
	done
}

check_all_accounted()
{
	local forgotten=''

	while read -r block; do
		[ -n "${accounted[$block]:-}" ] || forgotten+=" ${block##*/}"
	done < <(grep -lE '^ *(mtm|psql|pg_[a-z]+|apt-get|systemctl|runuser|make|ssh|curl|docker|helm|kubectl) ' /root/blocks/*)
	[ -z "$forgotten" ] || fail "guide.sh does not know the commands at these lines:$forgotten"
}
