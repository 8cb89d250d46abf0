#!/bin/bash
# Types the commands of docs/tutorial.md as they stand there; run.sh starts this in a new
# system.
#
#	tutorial.sh VERSION		of PostgreSQL
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)
. "$here/common.sh"

# The packages are there already, and lie where "make deb" puts them
mkdir -p /source/build
ln -s /packages /source/build/deb
# Who types answers y
cat >/root/typed.sh <<'EOF'
cd /source
make() { :; }
apt-get() { command apt-get -q -y "$@"; }
mtm() { echo y | script -qec "mtm $(printf '%q ' "$@")" /dev/null; }
set -x
EOF
# Blocks that begin with a prompt show what is seen
awk '/^```$/ { inside = !inside; first = 1; next }
	inside && first { shown = /^\$ /; first = 0 }
	inside && !shown' "$here/tutorial.md" >>/root/typed.sh
said=/root/said
bash /root/typed.sh </dev/null >"$said" 2>&1 || true

sees()
{
	grep -q "$1" "$said" || { cat "$said" >&2; fail "the tutorial does not show: $1"; }
}

sees 'three: node 3 is online'
sees 'Ann *| *90'
sees 'Ann *| *60'
sees 'This is a standard cluster'
sees '^2 of 3 nodes are online'
sees '^3 of 3 nodes are online'
sees 'this node accepts no sessions'
! grep -E 'command not found|No such file|syntax error' "$said" || fail "a command of the tutorial does not work"
[ -z "$(pg_lsclusters --no-header | grep node)" ] || fail "the tutorial leaves servers"
ok "the tutorial works as it is written"
