#!/bin/bash
# Installs the Debian packages that are missing; without root, names them.
#
#	install-packages.sh build|deb|test|assert|coverage|apps|npm|cdc|jobs|logical|major|migrations|extensions|packages
#
# Each includes "build", and all but "deb" the PostgreSQL server.  Says nothing when
# nothing is missing.  On another system it only checks for the programs, and names what
# to look for.
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)
wanted=${1:?usage: install-packages.sh build|deb|test|assert|coverage|apps|npm|cdc|jobs|logical|major|migrations|extensions|packages}

# PostgreSQL's major version: that of PG_CONFIG if it is a Debian package, else what this
# release of Debian has
postgres_version()
{
	local version

	version=$("${PG_CONFIG:-pg_config}" --version 2>/dev/null | sed -E 's/^PostgreSQL ([0-9]+).*/\1/') || true
	if [ -n "$version" ] && [ -e "/usr/lib/postgresql/$version" ]; then
		echo "$version"
		return
	fi
	case $(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release 2>/dev/null) in
		trixie) echo 17 ;;
		forky | sid) echo 18 ;;
		*) echo 15 ;;
	esac
}

packages()
{
	awk -v wanted="$wanted" -v version="$(postgres_version)" '
		/^\[/ { section = substr($0, 2, length($0) - 2); next }
		/^#/ || /^$/ { next }
		section == "build" || section == wanted || (section == "server" && wanted != "deb") {
			sub(/-15$/, "-" version); sub(/^postgresql-15-/, "postgresql-" version "-"); print $1
		}' "$here/../packaging/debian-packages.txt"
}

if ! command -v dpkg-query >/dev/null; then
	for program in make cc pg_config; do
		command -v "$program" >/dev/null || missing="${missing:-} $program"
	done
	if [ -n "${missing:-}" ]; then
		echo "missing:$missing" >&2
		echo "install what your system has in place of these Debian packages:" $(packages) >&2
		exit 1
	fi
	exit 0
fi

missing=()
for package in $(packages); do
	status=$(dpkg-query -W -f '${Status}' "$package" 2>/dev/null || true)
	[ "$status" = "install ok installed" ] || missing+=("$package")
done
[ ${#missing[@]} -eq 0 ] && exit 0

if [ "$(id -u)" != 0 ]; then
	echo "these Debian packages are missing: ${missing[*]}" >&2
	echo "as root: apt-get install ${missing[*]}" >&2
	exit 1
fi
echo "installing: ${missing[*]}"
export DEBIAN_FRONTEND=noninteractive
apt-get update -q </dev/null
apt-get install -q -y --no-install-recommends "${missing[@]}" </dev/null

# The tests need only the programs of Prometheus.  A service that was there before is left alone.
if [[ " ${missing[*]} " = *" prometheus "* ]]; then
	update-rc.d prometheus disable && invoke-rc.d prometheus stop || echo "could not turn off the service prometheus" >&2
fi
