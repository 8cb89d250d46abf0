#!/bin/bash
# Makes an APT repository of what packages.sh has built.  Any web server can serve the result.
#
#	apt-repository.sh PACKAGES REPOSITORY
#
# Each Debian release becomes a suite with the component "main".  APT_SIGNING_KEY is the text of a
# private OpenPGP key without a passphrase; its public key is written to REPOSITORY/multimaster.asc.
# Without it the repository is unsigned, and APT will not use it unless told to trust it.
set -euo pipefail
shopt -s nullglob

fail()
{
	echo "$*" >&2
	exit 1
}

[ $# = 2 ] || fail "usage: apt-repository.sh PACKAGES REPOSITORY"
packages=$(realpath -e "$1")
found=("$packages"/*/*/*.deb)
[ ${#found[@]} -gt 0 ] || fail "$1 has no packages; they belong in CODENAME/MAJOR below it."
[ ! -e "$2" ] || fail "$2 exists already; name a new directory."

GNUPGHOME=$(mktemp -d)
export GNUPGHOME
trap 'gpgconf --kill all; rm -rf "$GNUPGHOME"' EXIT
if [ -n "${APT_SIGNING_KEY:-}" ]; then
	gpg --batch --quiet --import <<<"$APT_SIGNING_KEY"
	[ -n "$(gpg --batch --list-secret-keys)" ] || fail "APT_SIGNING_KEY has no private key."
else
	echo "APT_SIGNING_KEY is not set, so the repository will not be signed." >&2
fi

mkdir -p "$2"
cd "$2"
[ -z "${APT_SIGNING_KEY:-}" ] || gpg --batch --armor --export >multimaster.asc
for source in "$packages"/*/; do
	suite=$(basename "$source")
	mkdir -p "pool/$suite"
	# Every build has its own multimaster-cli.  That of the newest PostgreSQL is copied last.
	for file in "$source"*/*.deb; do
		cp "$file" "pool/$suite/"
	done
	mapfile -t architectures < <(printf '%s\n' "pool/$suite"/*.deb | sed 's/.*_//; s/\.deb$//' | sort -u)
	for architecture in "${architectures[@]}"; do
		index=dists/$suite/main/binary-$architecture/Packages
		mkdir -p "$(dirname "$index")"
		apt-ftparchive --arch "$architecture" packages "pool/$suite" >"$index"
		gzip --keep --no-name "$index"
	done
	# Not written in place, or it would list itself.
	apt-ftparchive -o APT::FTPArchive::Release::Origin=multimaster -o APT::FTPArchive::Release::Codename="$suite" \
		-o APT::FTPArchive::Release::Components=main -o APT::FTPArchive::Release::Architectures="${architectures[*]}" \
		release "dists/$suite" >Release
	[ -z "${APT_SIGNING_KEY:-}" ] || gpg --batch --clearsign --output "dists/$suite/InRelease" Release
	mv Release "dists/$suite/"
done
