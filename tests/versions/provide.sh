#!/bin/bash
# Provides a major version of PostgreSQL with this checkout built and installed for it, and
# runs a command there.  ../run does so for --version, --assert and --coverage.
#
#	provide.sh [--assert] [--coverage] MAJOR COMMAND...
#
# The server is Debian's if this system has postgresql-MAJOR and postgresql-server-dev-MAJOR
# installed, and otherwise conda-forge's, which micromamba installs.  With --assert it is built
# from source.  The command runs in a copy of the checkout below build/versions, with PATH and
# PG_CONFIG set for a copy of the server in the cache (scripts/cache-dir.sh).  Both are its own
# until it ends, so the ordinary build and the system's PostgreSQL are not touched.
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
	rm -rf "$server"
	"$phase" "Installing $label from conda-forge" micromamba create -q -y -p "$server" --override-channels -c conda-forge "postgresql=$major"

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

# Takes the first copy of the server that is not in use.  A new checkout thus usually compiles against
# the same path as the last one, and ccache can help.
lock_server()
{
	local cache number=0

	cache=$("$top/scripts/cache-dir.sh" versions)
	until
		server=$cache/$name-$((++number))
		exec 8>"$server.lock"
		flock -n 8
	do :; done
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

	"$phase" "Building multimaster for $label" make -k -j"$(nproc)" -C "$tree" all
	rm -f "$(pg_config --sharedir)"/extension/{multimaster,referee,bdr}--*
	for extension in "$tree"/ext/*/Makefile; do
		make -s -C "$(dirname "$extension")" install
	done
}

assert=
coverage=
while [[ ${1:-} == --assert || ${1:-} == --coverage ]]; do
	declare "${1#--}=yes"
	shift
done
major=${1:-}
[[ $major =~ ^[1-9][0-9]$ && $# -gt 1 ]] || fail "usage: provide.sh [--assert] [--coverage] MAJOR COMMAND..."
shift
name=$major${assert:+-assert}
label="PostgreSQL $major${assert:+ with assertions}"
tree=$top/build/versions/$name${coverage:+-coverage}
phase=$top/scripts/phase.sh

# Under root the servers run as postgres, which must be able to read what is built here.
umask 022
# Variables from make's command line would override those set below.
unset MAKEFLAGS MAKELEVEL MFLAGS MTM PGBIN PSQL

mkdir -p "$tree"
exec 9>"$tree.lock"
flock -n 9 || fail "the build for $label in $top is in use" "Wait until the tests that use it have ended."
lock_server

bin=$server/bin
if [ -n "$assert" ]; then
	original=$("$top/tests/versions/with-assertions.sh" "$major")
	rsync -a --delete --link-dest="$original" "$original/" "$server"
	export MTM_TEST_WARNINGS=1
elif debian_has_server; then
	bin=$server/lib/postgresql/$major/bin
	copy_from_debian
else
	install_from_conda >&2
fi

# Programs must load the libpq that they were linked with.
LD_RUN_PATH=$("$bin/pg_config" --libdir)
export PATH=$bin:$PATH PG_CONFIG=$bin/pg_config COPT=${COPT--Werror} LD_RUN_PATH
# shellcheck source=/dev/null
[ -z "$coverage" ] || . "$top/tests/coverage/environment.sh"
build >&2

cd "$tree"
# The command runs as root and as the servers' owner, and both must be able to count.
[ -z "$coverage" ] || (umask 0 && cli/mtm --version >/dev/null)
# A server that a test leaves behind must not hold the locks.
"$@" 8>&- 9>&-
