#!/bin/bash
# Downloads a Debian source package into a directory, without unpacking it.
#
#	fetch-source.sh DIR PACKAGE...
#
# The packages come from this machine's configured sources, read as deb-src; the system's own
# package lists are not changed.  The newest version that can be downloaded is taken.
#
# SUITE: take them from that release of Debian instead.
set -euo pipefail
shopt -s nullglob

mkdir -p "${1:?usage: fetch-source.sh DIR PACKAGE...}"
cd "$1"
shift

apt=$PWD/apt
trap 'rm -rf "$apt"' EXIT
mkdir -p "$apt/lists/partial" "$apt/archives/partial" "$apt/sources.d"
for file in /etc/apt/sources.list /etc/apt/sources.list.d/*.list; do
	[ ! -e "$file" ] || sed -n 's/^deb /deb-src /p' "$file"
done >"$apt/sources.d/source.list"
for file in /etc/apt/sources.list.d/*.sources; do
	sed -E 's/^Types:.*/Types: deb-src/' "$file"
	echo
done >"$apt/sources.d/source.sources"
if [ -n "${SUITE:-}" ]; then
	installed=$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)
	sed -i "s/ $installed\\b/ $SUITE/g" "$apt"/sources.d/*
fi
options=(-o Dir::Etc::sourcelist=/dev/null -o Dir::Etc::sourceparts="$apt/sources.d"
	-o Dir::State::lists="$apt/lists" -o Dir::Cache="$apt" -o APT::Sandbox::User=)

# Some repositories have no source packages.
apt-get -q "${options[@]}" update || true
for package; do
	for version in $(apt-cache "${options[@]}" showsrc --only-source "$package" | sed -n 's/^Version: //p' | sort -Vru); do
		apt-get -q "${options[@]}" source --only-source --download-only "$package=$version" && continue 2
	done
	echo "could not download the source package $package" >&2
	exit 1
done
