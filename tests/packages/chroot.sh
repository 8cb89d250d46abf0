# shellcheck shell=bash
# Chroots with releases of Debian, made by debootstrap; for scripts to source.
# MIRROR: where the packages come from, if not from where this machine gets its own.

# The releases that have these versions of PostgreSQL
# shellcheck disable=SC2034	# the scripts use it
declare -A release=([15]=bookworm [17]=trixie [18]=forky)

fail()
{
	echo "$*" >&2
	exit 1
}

check_chroot_tools()
{
	[ "$(id -u)" = 0 ] || fail "this needs root"
	command -v debootstrap >/dev/null || fail "this needs debootstrap: apt-get install debootstrap"
}

# Where this machine gets the packages of Debian itself
find_mirror()
{
	apt-get indextargets --format '$(REPO_URI) $(ORIGIN) $(LABEL)' 'Created-By: Packages' |
		awk '$2 == "Debian" && $3 == "Debian" && !found { print $1; found = 1 }'
}

# make_root DIRECTORY RELEASE PACKAGE,...: unless it is there from the last time
make_root()
{
	local root=$1 suite=$2 packages=$3 scripts=/usr/share/debootstrap/scripts script=

	[ -e "$root" ] && return
	# an older debootstrap does not know the name yet
	[ -e "$scripts/$suite" ] || script=$scripts/sid
	mirror=${MIRROR:-$(find_mirror)}
	[ -n "$mirror" ] || fail "no Debian mirror is configured for apt here; name one with MIRROR"
	echo "installing Debian $suite into $root"
	rm -rf "$root.new"
	mkdir -p "$(dirname "$root")"
	debootstrap --variant=minbase --include="$packages" "$suite" "$root.new" \
		"$mirror" $script >"$root.log" 2>&1 || { tail -n 5 "$root.log" >&2; fail "debootstrap failed; see $root.log"; }
	rm -f "$root.new"/var/cache/apt/archives/*.deb
	mv "$root.new" "$root"
}

# copy_source FROM TO: what is built stays behind
copy_source()
{
	rm -rf "$2"
	mkdir "$2"
	tar -C "$1" -cf - --exclude=./.git --exclude=./build --exclude='*.[oa]' --exclude='*.so' \
		--exclude=./cli/mtm --exclude=./ext/referee/build . | tar -C "$2" --no-same-owner -xf -
}

# in_root DIRECTORY VERSION [NAME=VALUE...] COMMAND...: in the chroot, with the programs
# of that PostgreSQL in the path.  Mounts and processes are gone when it is over.
in_root()
{
	unshare --mount --propagation private --pid --fork --kill-child bash -euc '
		root=$1 version=$2
		shift 2
		# a mount point itself, for tests that make namespaces
		mount --bind "$root" "$root"
		mount -t proc proc "$root/proc"
		mount --rbind /dev "$root/dev"
		exec chroot "$root" env -i HOME=/root LC_ALL=C.UTF-8 \
			PATH="/usr/lib/postgresql/$version/bin:/usr/sbin:/usr/bin:/sbin:/bin" \
			${MTM_TEST_PORT:+MTM_TEST_PORT="$MTM_TEST_PORT"} \
			${MTM_TEST_SECONDS:+MTM_TEST_SECONDS="$MTM_TEST_SECONDS"} "$@"' \
		in_root "$@"
}
