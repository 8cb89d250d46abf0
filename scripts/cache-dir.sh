#!/bin/bash
# Creates and prints a directory for results that all checkouts of this user share.
# It is below MTM_CACHE, which can be removed whenever no test is running.
#
#	cache-dir.sh NAME
set -euo pipefail

cache=$(realpath -ms "${MTM_CACHE:-/var/tmp/multimaster-cache-$(id -u)}")

# Under root the servers run as postgres, which must be able to read it.
umask 022
mkdir -p "$cache"
if [ -L "$cache" ] || [ ! -O "$cache" ]; then
	echo "$cache is a symbolic link or belongs to another user; set MTM_CACHE to a directory of your own" >&2
	exit 1
fi
mkdir -p "$cache/${1:?usage: cache-dir.sh NAME}"
echo "$cache/$1"
