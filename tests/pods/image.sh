#!/bin/bash
# Builds packaging/container/Containerfile unchanged, without a container engine or a registry.  debootstrap makes the base image.
#
#	image.sh DIRECTORY [BUILD_ARGUMENT=VALUE...]
#
# DIRECTORY then has the image's files in rootfs, and its configuration in config.json.
set -euo pipefail

top=$(cd "$(dirname "$0")/../.." && pwd)
target=$(realpath -m "$1")
shift
base=$(sed -n 's/^FROM \([^ ]*\) AS base$/\1/p' "$top/packaging/container/Containerfile")
export BUILDAH_ISOLATION=chroot

buildah()
{
	command buildah --root "$target/storage" --runroot "$target/storage.run" --storage-driver vfs "$@"
}

mkdir -p "$target"
if ! buildah inspect --type image "$base" >/dev/null 2>&1; then
	container=$(buildah from scratch)
	root=$(buildah mount "$container")
	debootstrap --variant=minbase "$(sed 's/.*://; s/-slim$//' <<<"$base")" "$root"
	rm -rf "$root"/var/cache/apt/archives/*.deb "$root"/var/lib/apt/lists/*
	# As in Debian's own image, packages start no service.
	printf '#!/bin/sh\nexit 101\n' >"$root/usr/sbin/policy-rc.d"
	chmod +x "$root/usr/sbin/policy-rc.d"
	buildah config --env PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin "$container"
	buildah commit -q --rm --format docker "$container" "$base"
fi
buildah bud --pull-never --format docker "${@/#/--build-arg=}" -f "$top/packaging/container/Containerfile" -t multimaster "$top"
buildah inspect --type image multimaster |
	python3 -c 'import json, sys; json.dump(json.load(sys.stdin)["OCIv1"]["config"], sys.stdout)' >"$target/config.json"
ln -sfn "$(buildah mount "$(buildah from --pull-never multimaster)")" "$target/rootfs"
