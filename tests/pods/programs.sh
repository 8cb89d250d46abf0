#!/bin/bash
# Prints a directory with conda-forge's build of Helm, or of all that a test bed needs.  micromamba installs them in the cache.
#
#	programs.sh helm | kubernetes
set -euo pipefail

top=$(cd "$(dirname "$0")/../.." && pwd)
case ${1:-} in
	helm) packages=(kubernetes-helm) ;;
	kubernetes) packages=(kubernetes-helm kubernetes-server kubernetes-node kubernetes-client etcd coredns) ;;
	*) echo "usage: programs.sh helm | kubernetes" >&2; exit 1 ;;
esac

umask 022
prefix=$("$top/scripts/cache-dir.sh" pods)/$1
exec 9>"$prefix.lock"
flock 9
if [ ! -e "$prefix/complete" ]; then
	command -v micromamba >/dev/null || { echo "These tests need micromamba, to install ${packages[*]} from conda-forge." >&2; exit 1; }
	rm -rf "$prefix"
	"$top/scripts/phase.sh" "Installing $1 from conda-forge" \
		micromamba create -q -y -p "$prefix" --override-channels -c conda-forge "${packages[@]}" >&2
	touch "$prefix/complete"
fi
echo "$prefix/bin"
