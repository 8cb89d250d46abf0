#!/bin/bash
# Builds the Debian packages for one version of PostgreSQL, into DIRECTORY/CODENAME/MAJOR.
#
#	packages.sh MAJOR DIRECTORY
#
# Run it as root in a disposable Debian system: it installs the build dependencies, and adds
# PostgreSQL's APT repository if Debian itself lacks that version.
set -euo pipefail

top=$(cd "$(dirname "$0")/../.." && pwd)
major=${1:?usage: packages.sh MAJOR DIRECTORY}
codename=$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)
target=${2:?usage: packages.sh MAJOR DIRECTORY}/$codename/$major
export DEBIAN_FRONTEND=noninteractive

apt-get update -q
apt-get install -q -y --no-install-recommends make
if ! apt-get install --simulate "postgresql-server-dev-$major" >/dev/null 2>&1; then
	apt-get install -q -y --no-install-recommends ca-certificates postgresql-common
	/usr/share/postgresql-common/pgdg/apt.postgresql.org.sh -y "$codename"
fi
make -C "$top" deb PG_CONFIG="/usr/lib/postgresql/$major/bin/pg_config"
mkdir -p "$target"
cp "$top"/build/deb/*.deb "$top"/build/deb/debug/*.deb "$target"
