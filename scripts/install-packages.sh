#!/bin/bash
# Installs the Debian packages that are missing; without root, or on another system, names them.
#
#	install-packages.sh SECTION...
#
# The sections are those of packaging/debian-packages.txt.  Each includes "build", and all but "deb"
# include "server".  Prints nothing if nothing is missing.
#
# PostgreSQL's packages are those of the version that PG_CONFIG names.  They are left out if it
# names a server that is not from a Debian package.  A running server is never restarted without
# asking.
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)
list=$here/../packaging/debian-packages.txt
pg_config=${PG_CONFIG:-pg_config}

fail()
{
	printf '%s\n' "$@" >&2
	exit 1
}

known=$(sed -n 's/^\[\(.*\)\]$/\1/p' "$list" | paste -sd ' ')
for section in "${@:-}"; do
	[[ " $known " = *" $section "* ]] ||
		fail "${section:+There is no section \"$section\".  }Usage: install-packages.sh SECTION..." "Sections: $known"
done
sections="build $*"
[ "$*" = deb ] || sections+=" server"

# Sets version to the major version of PostgreSQL's packages, or to nothing if none are wanted.
find_version()
{
	local bindir

	bindir=$("$pg_config" --bindir 2>/dev/null) || bindir=
	if [[ ${bindir:-${pg_config%/*}} =~ ^/usr/lib/postgresql/([0-9]+)/bin$ ]]; then
		version=${BASH_REMATCH[1]}
		[ "$version" -ge 15 ] || fail "$pg_config belongs to PostgreSQL $version, but multimaster needs 15 or later." "Choose another version with PG_CONFIG."
	elif [ -n "$bindir" ]; then
		version=
	elif [ "${pg_config#/usr/bin/}" = pg_config ]; then
		# PostgreSQL is not installed.  Take the system's default version, if it is supported.
		version=$(apt-cache depends postgresql 2>/dev/null | sed -En 's/.* postgresql-(1[5-8])$/\1/p' || true)
		version=${version:-15}
	else
		fail "PG_CONFIG names $pg_config, which cannot be run."
	fi
}

find_missing()
{
	find_version
	mapfile -t missing < <(awk -v sections=" $sections " -v version="$version" '
		/^\[/ { wanted = index(sections, " " substr($0, 2, length($0) - 2) " "); next }
		/^#/ || /^$/ || !wanted { next }
		/^postgresql-/ { if (version == "") next; sub(/-15/, "-" version) }
		!seen[$1]++ { print $1 }' "$list" |
		grep -vxFf <(dpkg-query -W -f '${db:Status-Status} ${Package}\n' 2>/dev/null | sed -n 's/^installed //p'))
}

find_missing
if ! command -v dpkg-query >/dev/null; then
	for program in make cc "$pg_config"; do
		command -v "$program" >/dev/null ||
			fail "$program is missing.  Install your system's equivalents of these Debian packages: ${missing[*]}"
	done
	exit 0
fi
[ ${#missing[@]} -gt 0 ] || exit 0
[ "$(id -u)" = 0 ] || fail "These Debian packages are missing: ${missing[*]}" \
	"To install them, run as root: PG_CONFIG=$pg_config $here/install-packages.sh $*"

# needrestart would restart every service that uses an upgraded library.
export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1

output=$(apt-get update -q </dev/null 2>&1) || fail "$output" "apt-get update failed."
# On a new system, apt did not know the default version before.
find_missing

# By default apt upgrades all packages of a source package together, so that a new libpq5 would
# bring a new server.
options=(-q -y --no-install-recommends -o APT::Get::Upgrade-By-Source-Package=false -o DPkg::Lock::Timeout=300)

# simulate PACKAGE...: sets packages, and plan to apt's output
simulate()
{
	packages=("$@")
	plan=$(LC_ALL=C apt-get install --simulate "${options[@]}" "$@" </dev/null 2>&1)
}

# The headers should match the installed server and libpq, which then need no upgrade.  But apt
# may no longer have those versions.
matching=()
for package in "${missing[@]}"; do
	case $package in
		libpq-dev) installed=libpq5 ;;
		postgresql-server-dev-*) installed=postgresql-$version ;;
		*) matching+=("$package"); continue ;;
	esac
	installed=$(dpkg-query -W -f '${Version}\n' "$installed" 2>/dev/null | sed -n 1p) || true
	matching+=("$package${installed:+=$installed}")
done
if ! simulate "${matching[@]}" && ! simulate "${missing[@]}"; then
	unknown=$(sed -En "s/^E: (Unable to locate package |Package ')(postgresql-[^']*).*/\2/p" <<<"$plan" | paste -sd ' ')
	[ -z "$unknown" ] || fail "apt does not have these packages for PostgreSQL $version: $unknown" \
		"Add PostgreSQL's APT repository (https://wiki.postgresql.org/wiki/Apt), or choose another version with PG_CONFIG."
	fail "$plan"
fi

# A package may need a newer server.  Its pg_dump and headers must then follow: pg_upgrade fails with an older pg_dump.
if grep -q "^Inst postgresql-$version \[" <<<"$plan"; then
	simulate "${missing[@]}" "postgresql-client-$version" "postgresql-server-dev-$version" || fail "$plan"
fi

# Upgrading or removing postgresql-NN stops the clusters of that version.  postgresql-common
# controls all clusters, and a new upstream version of libc6 or libpam0g restarts them too.
# The lines are "Inst NAME [OLD] (NEW ...)" and "Remv NAME [OLD]".
disruptive=$(awk '
	function upstream(v) { gsub(/^.|-.*/, "", v); return v }
	/^(Inst|Remv) / && $3 ~ /^\[/ && ($2 ~ /^postgresql-([0-9.]+|common)$/ ||
		($2 ~ /^(libc6|libpam0g)$/ && upstream($3) != upstream($4))) { print $2 }' <<<"$plan" | paste -sd ' ')
servers=
if [ -n "$disruptive" ] && command -v pg_lsclusters >/dev/null; then
	servers=$(pg_lsclusters --no-header | awk -v packages=" $disruptive " '
		$4 ~ /^online/ && (packages ~ / lib|-common / || index(packages, " postgresql-" $1 " ")) {
			print "  " $1 "/" $2 " (port " $3 ")"
		}') || fail "pg_lsclusters has failed, so it is unknown whether apt would restart a running server.  Nothing was installed."
fi
if [ -n "$servers" ]; then
	printf '%s\n' "These Debian packages are missing: ${missing[*]}" \
		"To install them, apt must upgrade or remove: $disruptive" \
		"That would restart or stop these running PostgreSQL servers:" "$servers" >&2
	answer=
	if [ -t 0 ] && [ -t 2 ]; then
		read -r -p "Continue? [y/N] " answer || true
	fi
	[[ ${answer,,} =~ ^y(es)?$ ]] || fail "Nothing was installed.  Stop these servers first (pg_ctlcluster VERSION NAME stop)," \
		"or run this command on a terminal and confirm when a restart is acceptable."
else
	# The output is hidden, so nobody would notice a removal.
	options+=(--no-remove)
fi

# The tests need only the programs of Prometheus.  A service that was there before is left alone.
install_packages()
{
	apt-get install "$@" || return
	if [[ " $* " = *" prometheus "* ]]; then
		update-rc.d prometheus disable && invoke-rc.d prometheus stop || echo "could not turn off the service prometheus"
	fi
}
export -f install_packages
exec "$here/phase.sh" "Installing Debian packages (${#packages[@]})" bash -c 'install_packages "$@"' bash "${options[@]}" "${packages[@]}"
