#!/bin/bash
# Builds the Debian packages for the PostgreSQL of PG_CONFIG:
#
#	build-deb.sh DIRECTORY
#
# DIRECTORY then has these packages and no older ones; those with debugging symbols
# are in DIRECTORY/debug.  The work is done on a copy of the source, in
# DIRECTORY/source, which stays if something fails.
#
# packaging/debian says PGVERSION where the major version of PostgreSQL belongs, in
# names of files, too.  The packages have the version of core/base/version.h and, as
# the revision, the time of the commit, or now if something is not committed: what is
# built later from newer source counts as newer.
set -euo pipefail

top=$(cd "$(dirname "$0")/.." && pwd)
directory=${1:?usage: build-deb.sh DIRECTORY}

fail()
{
	echo "$*" >&2
	exit 1
}

# Seconds since 1970
source_time()
{
	local time=

	if [ -e "$top/.git" ] && [ -z "$(git -C "$top" status --porcelain 2>&1)" ]; then
		time=$(git -C "$top" log -1 --format=%ct)
	fi
	echo "${time:-${SOURCE_DATE_EPOCH:-$(date +%s)}}"
}

# ~deb12 and the like: packages of several releases may lie in one archive, and those
# of the newer one count as newer.  Debian testing has no number and is the newest.
release_suffix()
(
	. /etc/os-release
	[ -z "${VERSION_ID:-}" ] || echo "~${ID/debian/deb}$VERSION_ID"
)

major=$("${PG_CONFIG:-pg_config}" --version | sed -E 's/^PostgreSQL ([0-9]+).*/\1/')
[ -x "/usr/lib/postgresql/$major/bin/pg_config" ] ||
	fail "Debian's packages of PostgreSQL $major are not installed here: install postgresql-server-dev-$major, or choose another PostgreSQL with PG_CONFIG"
version=$(sed -n 's/^#define MTM_VERSION[^"]*"\(.*\)"$/\1/p' "$top/core/base/version.h")
SOURCE_DATE_EPOCH=$(source_time)
export SOURCE_DATE_EPOCH

mkdir -p "$directory"
directory=$(cd "$directory" && pwd)
source=$directory/source
rm -rf "$source" "$directory/debug" "$directory"/*.deb
mkdir "$source" "$directory/debug"
tar -C "$top" -cf - --exclude='*.[oa]' --exclude='*.so' --exclude=./cli/mtm --exclude=./ext/referee/build \
	./LICENSE ./Makefile ./core ./cli ./docs ./ext ./mkdocs.yml ./packaging/manual ./packaging/monitoring | tar -C "$source" --no-same-owner -xf -
cp -r "$top/packaging/debian" "$source/debian"
for file in "$source"/debian/*; do
	[ ! -f "$file" ] || sed -i "s/PGVERSION/$major/g" "$file"
	[ "$file" = "${file/PGVERSION/$major}" ] || mv "$file" "${file/PGVERSION/$major}"
done
cat >"$source/debian/changelog" <<EOF
multimaster ($version-$(date -u -d "@$SOURCE_DATE_EPOCH" +%Y%m%d.%H%M)$(release_suffix)) unstable; urgency=medium

  * multimaster $version for PostgreSQL $major.

 -- $(sed -n 's/^Maintainer: //p' "$source/debian/control")  $(date -u -R -d "@$SOURCE_DATE_EPOCH")
EOF

(cd "$source" && dpkg-buildpackage --build=binary --no-sign) >"$directory/build.log" 2>&1 || {
	grep -E 'error|Error|\*\*\*|unmet' "$directory/build.log" | head -n 20 >&2
	fail "The packages were not built; see $directory/build.log."
}
for package in "$directory"/*-dbgsym_*.deb; do
	[ ! -e "$package" ] || mv "$package" "$directory/debug/"
done
rm -rf "$source" "$directory"/*.buildinfo "$directory"/*.changes
ls "$directory"/*.deb
