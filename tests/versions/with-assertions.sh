#!/bin/bash
# Builds PostgreSQL with assertions enabled, unless the cache already has that
# build, and prints the directory it is installed in.
#
#	with-assertions.sh MAJOR
#
# The source is what tests/pgregress/fetch.sh provides.  A build is identified by
# its version and configure options.  It never changes once it is complete, so
# any number of checkouts can share the cache.
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)
major=$1
cache=$("$here/../../scripts/cache-dir.sh" assert)
# Optimized and linked like Debian's server, because the tests take far longer than the build.
# -g1 is enough for a backtrace.
options=(--enable-cassert --enable-tap-tests --with-openssl --with-gssapi --with-lz4 --with-icu --with-libxml --with-uuid=e2fs
	--without-readline --with-system-tzdata=/usr/share/zoneinfo 'CFLAGS=-O2 -g1' 'LDFLAGS=-Wl,-z,now')

# PostgreSQL's makefiles do not work as a sub-make of another project.
unset MAKEFLAGS MAKELEVEL MFLAGS COPT

exec 9>"$cache/postgres.lock"
flock 9

source=$("$here/../pgregress/fetch.sh" "$major")
version=$(sed -n "s/^PACKAGE_VERSION='\(.*\)'/\1/p" "$source/configure")
prefix=$cache/postgresql-$version-$(cksum <<<"${options[*]}" | cut -d' ' -f1)

if [ ! -e "$prefix/complete" ]; then
	"$here/../../scripts/install-packages.sh" assert >&2
	rm -rf "$prefix" "$prefix.build"
	mkdir "$prefix.build"
	# shellcheck disable=SC2016
	"$here/../../scripts/phase.sh" "Building PostgreSQL $version with assertions" \
		sh -c 'cd "$0" && "$@" && make -j"$(nproc)" world-bin && make install-world-bin' \
		"$prefix.build" "$source/configure" --prefix="$prefix" "${options[@]}"
	rm -rf "$prefix.build"
	touch "$prefix/complete"
fi
echo "$prefix"
