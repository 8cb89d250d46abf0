#!/bin/bash
# Builds PostgreSQL with assertions enabled, unless the cache already has that
# build, and prints the directory it is installed in.
#
#	postgres.sh CACHE
#
# The source is what tests/pgregress/fetch.sh provides.  A build is identified by
# its version and configure options.  It never changes once it is complete, so
# any number of checkouts can share the cache.
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)
cache=$1
# -O1 compiles much faster than -O2; -g1 is enough for a backtrace.
options=(--enable-cassert --enable-tap-tests --with-openssl --with-gssapi --with-lz4 --with-icu --with-libxml
	--without-readline --with-system-tzdata=/usr/share/zoneinfo 'CFLAGS=-O1 -g1')

# PostgreSQL's makefiles do not work as a sub-make of another project.
unset MAKEFLAGS MAKELEVEL MFLAGS COPT

exec 9>"$cache/postgres.lock"
flock 9

source=$("$here/../pgregress/fetch.sh" "$cache/source")
version=$(sed -n "s/^PACKAGE_VERSION='\(.*\)'/\1/p" "$source/configure")
prefix=$cache/postgresql-$version-$(cksum <<<"${options[*]}" | cut -d' ' -f1)

if [ ! -e "$prefix/complete" ]; then
	echo "building PostgreSQL $version with assertions in $prefix" >&2
	rm -rf "$prefix" "$prefix.build"
	mkdir "$prefix.build"
	if ! (
		cd "$prefix.build" &&
			"$source/configure" --prefix="$prefix" "${options[@]}" &&
			make -j"$(nproc)" world-bin &&
			make install-world-bin
	) >"$prefix.log" 2>&1; then
		tail -n 20 "$prefix.log" >&2
		echo "could not build PostgreSQL; see $prefix.log" >&2
		exit 1
	fi
	rm -rf "$prefix.build"
	# Use the system's libpq, which knows where the system's servers have their sockets.
	rm "$prefix"/lib/libpq.{a,so*}
	touch "$prefix/complete"
fi
echo "$prefix"
