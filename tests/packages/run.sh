#!/bin/bash
# Builds the Debian packages, and uses them on a Debian that has neither a compiler nor
# PostgreSQL yet.
#
#	run.sh [VERSION...]		for these versions of PostgreSQL (15 17)
#
# What it does with them is in use.sh, servers.sh, tutorial.sh and guide.sh; SCRIPTS chooses.  All
# happens in chroots, without a network: the one that builds has what debian/control asks for
# and no more, the others are copied anew for each script.  They need root, debootstrap, and 2 GB
# for each version in MTM_VERSIONS_DIR (/var/tmp/multimaster-versions), where they stay for
# the next time.
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)
top=$(cd "$here/../.." && pwd)
dir=${MTM_VERSIONS_DIR:-/var/tmp/multimaster-versions}
. "$here/chroot.sh"

build_packages()
{
	sed -n '/^Build-Depends:/,/^[^ ]*:/s/^ \([a-z][^ ,]*\).*/\1/p' "$top/packaging/debian/control" |
		sed "s/PGVERSION/$1/; s/-compat$//" | paste -s -d ,
}

# use_packages READY VERSION SCRIPT: in a copy of that system, without a network
use_packages()
{
	local used=$dir/used-$2-$3

	rm -rf "$used"
	cp -a "$1" "$used"
	in_root "$used" "$2" unshare --net bash -euc 'ip link set lo up; exec "/root/$1.sh" "$2"' use "$3" "$2" || return
	rm -rf "$used"
}

test_packages()
{
	local version=$1 build=$dir/build-$1 clean=$dir/clean-$1 ready=$dir/ready-$1 package script rc=0

	# "make deb" must install whatever the build needs.
	for package in build-essential $(build_packages 15 | tr , ' '); do
		grep -qx "$package" "$top/packaging/debian-packages.txt" || fail "packaging/debian-packages.txt lacks $package"
	done
	make_root "$build" "${release[$version]}" "build-essential,$(build_packages "$version")" &&
		make_root "$clean" "${release[$version]}" iproute2,systemd || return
	printf '\n==== packages for PostgreSQL %s\n' "$version"
	copy_source "$top" "$build/src"
	in_root "$build" "$version" unshare --net /src/packaging/build-deb.sh /packages || return

	rm -rf "$ready"
	cp -a "$clean" "$ready"
	cp -r "$build/packages" "$ready/packages"
	cp "$here"/*.sh "$top"/docs/*.md "$ready/root/"
	in_root "$ready" "$version" bash -euc '
		{
			# separately, because each choice of alternatives may be needed
			apt-get update && apt-get install -y --download-only /packages/*.deb &&
				apt-get install -y --download-only /packages/*.deb haproxy openssh-server pgbackrest pgbouncer
		} >/root/download.log 2>&1 || { tail -n 5 /root/download.log >&2; exit 1; }' || return
	for script in ${SCRIPTS:-use servers tutorial guide}; do
		use_packages "$ready" "$version" "$script" || rc=1
	done
	rm -rf "$ready"
	return $rc
}

check_chroot_tools
[ $# -gt 0 ] || set -- 15 17
failed=()
for version in "$@"; do
	[ -n "${release[$version]:-}" ] || fail "no Debian release is known for PostgreSQL $version"
	test_packages "$version" || failed+=("$version")
done
[ ${#failed[@]} = 0 ] || fail "failed with PostgreSQL ${failed[*]}; what was installed is in $dir/used-*"
printf '\nall packages work, for PostgreSQL %s\n' "$*"
