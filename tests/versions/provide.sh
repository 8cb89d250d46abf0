#!/bin/bash
# Provides a major version of PostgreSQL with this checkout built and installed for it,
# and prints the directory of its programs.
#
#	provide.sh MAJOR				build and install what has changed since the last call
#	provide.sh MAJOR COMMAND...		then run the command in that build, with that PostgreSQL
#	provide.sh --server MAJOR		only fetch the server; no later step needs the network
#
# The server is Debian's if this system has postgresql-MAJOR and
# postgresql-server-dev-MAJOR installed, and otherwise conda-forge's, which micromamba
# installs.  Each checkout has its own copy of it in the cache (scripts/cache-dir.sh), and
# builds in build/versions/MAJOR, so the ordinary build and the system's PostgreSQL are
# not touched.
#
# COPT: further compiler flags (-Werror).
set -euo pipefail

top=$(cd "$(dirname "$0")/../.." && pwd)

fail()
{
	printf '%s\n' "$@" >&2
	exit 1
}

debian_has_server()
{
	[ -x "/usr/lib/postgresql/$major/bin/postgres" ] && [ -e "/usr/include/postgresql/$major/server/postgres.h" ]
}

# Debian's PostgreSQL finds its files relative to its programs, so a copy works in any place.
copy_from_debian()
{
	rsync -aR --exclude=bitcode --exclude='multimaster*' --exclude='referee*' --exclude='bdr*' \
		/usr/./{lib,share}/postgresql/"$major" /usr/./include/postgresql "$server"
}

# A conda environment cannot be moved into place, so a file in it says that it is complete.
install_from_conda()
{
	local compiler flag

	[ ! -e "$server/complete" ] || return 0
	command -v micromamba >/dev/null || fail "PostgreSQL $major is not installed" \
		"Install postgresql-$major and postgresql-server-dev-$major, or install micromamba to use conda-forge's build."
	echo "installing PostgreSQL $major from conda-forge into $server"
	rm -rf "$server"
	micromamba create -q -y -p "$server" --override-channels -c conda-forge "postgresql=$major"

	# PGXS calls conda's compiler by name.  This system's compiler finds this system's libraries,
	# but may not know all of its warning options.
	compiler=$bin/$(basename "$("$bin/pg_config" --cc)")
	printf '#!/bin/sh\nexec gcc "$@"\n' >"$compiler"
	chmod +x "$compiler"
	for flag in $("$bin/pg_config" --cflags | grep -oE ' -W[a-z-]+'); do
		gcc "$flag" -fsyntax-only -x c /dev/null 2>/dev/null ||
			sed -i "s/ $flag / /" "$(dirname "$("$bin/pg_config" --pgxs)")/../Makefile.global"
	done
	# The server was configured with an old C library, which still had this header.
	echo '#include <locale.h>' >"$("$bin/pg_config" --includedir-server)/xlocale.h"
	touch "$server/complete"
}

build()
{
	local built_for extension

	# Objects are reused only with the server they were compiled for.  Files are compared
	# by content, so make rebuilds exactly what has changed.
	built_for="$bin $(pg_config --version) $COPT"
	[ "$(cat "$tree.server" 2>/dev/null)" = "$built_for" ] || rm -rf "$tree"
	echo "$built_for" >"$tree.server"
	# rsync does not understand the "!" patterns of .gitignore
	rsync -rlpc --delete --exclude=/.git --include='/tests/*/*.[ch]' --filter=':- .gitignore' "$top/" "$tree"

	echo "building multimaster for $(pg_config --version) in $tree"
	make -s -k -j"$(nproc)" -C "$tree" all
	for extension in "$tree"/ext/*/Makefile; do
		make -s -C "$(dirname "$extension")" install
	done
}

server_only=
if [ "${1:-}" = --server ]; then
	server_only=yes
	shift
fi
major=${1:-}
[[ $major =~ ^[1-9][0-9]$ ]] || fail "usage: provide.sh [--server] MAJOR [COMMAND...]"
shift

# Under root the servers run as postgres, which must be able to read what is built here.
umask 022
cache=$("$top/scripts/cache-dir.sh" versions)
server=$cache/$major-checkout-$(cksum <<<"$top" | cut -d' ' -f1)
tree=$top/build/versions/$major

mkdir -p "$tree"
exec 9>"$tree.lock"
flock -n 9 || fail "the build for PostgreSQL $major in $top is in use" "Wait until the tests that use it have ended."

if debian_has_server; then
	bin=$server/lib/postgresql/$major/bin
	copy_from_debian
else
	bin=$server/bin
	install_from_conda >&2
fi
[ -z "$server_only" ] || exit 0

# Variables from make's command line would override those set below.
unset MAKEFLAGS MAKELEVEL MFLAGS MTM PGBIN PSQL
# Programs must load the libpq that they were linked with.
LD_RUN_PATH=$("$bin/pg_config" --libdir)
export PATH=$bin:$PATH PG_CONFIG=$bin/pg_config COPT=${COPT--Werror} LD_RUN_PATH
build >&2

[ $# -gt 0 ] || set -- echo "$bin"
cd "$tree"
# A server that a test leaves behind must not hold the lock.
"$@" 9>&-
