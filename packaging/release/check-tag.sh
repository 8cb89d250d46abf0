#!/bin/bash
# Prints the version that a tag names, if the source and the Helm chart have that version.
#
#	check-tag.sh vX.Y.Z
set -euo pipefail

top=$(cd "$(dirname "$0")/../.." && pwd)
tag=${1:?usage: check-tag.sh TAG}

# check FILE SED_EXPRESSION
check()
{
	local version

	version=$(sed -n "$2" "$top/$1")
	if [ "v$version" != "$tag" ]; then
		echo "The tag is $tag, but $1 has the version $version.  Tag the commit of that release." >&2
		exit 1
	fi
}

check core/base/version.h 's/^#define MTM_VERSION[^"]*"\(.*\)"$/\1/p'
check packaging/helm/multimaster/Chart.yaml 's/^version: //p'
check packaging/helm/multimaster/Chart.yaml 's/^appVersion: "\(.*\)"$/\1/p'
echo "${tag#v}"
