#!/bin/bash
# Builds multimaster for versions of PostgreSQL that this system does not have, and
# tests it with them, each in a chroot with the Debian release that has it.  One that
# none has, or any with FROM=conda-forge, is conda-forge's build, by micromamba.
#
#	run.sh [VERSION...]		these versions (17 18)
#
# Needs root, debootstrap or micromamba, and 2 GB for each version in MTM_VERSIONS_DIR
# (/var/tmp/multimaster-versions), where the chroots stay for the next time;
# "make remove" takes them away.  Packages come from where this machine gets its own
# Debian packages, or from MIRROR.
#
# TESTS: what of tests/t runs, besides all of tests/regress and tests/isolation.
# MTM_TEST_PORT and MTM_TEST_SECONDS are passed on.
# A warning of the compiler is an error.
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)
top=$(cd "$here/../.." && pwd)
dir=${MTM_VERSIONS_DIR:-/var/tmp/multimaster-versions}
tests=${TESTS:-$(echo node/{init,newer_versions}.t conflicts/{conflicts,victim_protocol}.t consensus/crash.t \
	commit/{replication,strong_reads,late_cancel,prepared_locks,two_phase}.t \
	ddl/{ddl_load,dump_restore,ddl_fence,ddl_overlap}.t sequences/sequences.t \
	async/{merge,horizon_in_commit,merge_without_versions}.t members/rebuild_again.t)}
. "$here/chroot.sh"

packages()
{
	awk -v version="$1" '
		/^\[/ { skipped = $0 == "[extensions]" || $0 == "[deb]" }
		skipped || /^[[#]/ || /^$/ || /^(haproxy|pgbouncer)$/ { next }
		{ sub(/-15$/, "-" version); printf "%s%s", separator, $1; separator = "," }' \
		"$top/packaging/debian-packages.txt"
}

# In the source's directory
# shellcheck disable=SC2016	# for the shell that runs it
build_and_test='
	make -j"$JOBS" all >build.log 2>&1 || { grep -E "error:|Error [0-9]" build.log; exit 1; }
	if grep "warning:" build.log; then exit 1; fi
	make install >/dev/null
	rc=0
	TESTS= tests/run-all.sh regress isolation || rc=1
	tests/run-all.sh t || rc=1
	exit $rc'

test_in_chroot()
{
	local version=$1 root=$dir/$1

	check_chroot_tools
	make_root "$root" "${release[$version]}" "$(packages "$version")"
	copy_source "$top" "$root/src"
	in_root "$root" "$version" TESTS="$tests" JOBS="$(nproc)" bash -euc "cd /src; $build_and_test"
}

# leave_out SOURCE PATTERN: the tests that use what this build of PostgreSQL lacks
leave_out()
{
	local file

	grep -lE "$2" "$1"/tests/regress/sql/*.sql "$1"/tests/isolation/specs/*.spec | while read -r file; do
		echo "not run, since this build has no ICU or LZ4: ${file#"$1"/}"
		sed -i "/^$(basename "$file" .sql)\$/d" "$1/tests/regress/schedule"
		rm "$file"
	done
}

test_from_conda()
{
	local version=$1 root=$dir/conda-$1

	command -v micromamba >/dev/null || fail "PostgreSQL $version needs micromamba"
	if [ ! -x "$root/bin/postgres" ]; then
		micromamba create -q -y -p "$root" -c conda-forge "postgresql=$version" || return
		# with this system's compiler, which finds this system's libraries
		ln -s "$(command -v gcc)" "$root/bin/$("$root/bin/pg_config" --cc)"
	fi
	copy_source "$top" "$root/src"
	if ! "$root/bin/pg_config" --configure | grep -q with-lz4; then
		leave_out "$root/src" 'provider = icu|lz4'
	fi
	(cd "$root/src" && PATH=$root/bin:$PATH prefix=$root TESTS=$tests JOBS=$(nproc) bash -euc "$build_and_test")
}

[ $# -gt 0 ] || set -- 17 18
failed=()
for version in "$@"; do
	printf '\n==== PostgreSQL %s\n' "$version"
	if [ -z "${release[$version]:-}" ] || [ "${FROM:-}" = conda-forge ]; then
		test_from_conda "$version" || failed+=("$version")
	else
		test_in_chroot "$version" || failed+=("$version")
	fi
done
if [ ${#failed[@]} -gt 0 ]; then
	fail "failed with PostgreSQL ${failed[*]}"
fi
printf '\nall passed with PostgreSQL %s\n' "$*"
