#!/bin/bash
# Fetches the packages from npm, PyPI and Maven Central, and the test suites that only Debian's source packages contain.
# Prints the directory that has them, which all checkouts share.
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)
sources=(python-django rails)
command -v npm >/dev/null || "$here/../../scripts/install-packages.sh" npm >&2

key=$({ dpkg-query -W python3 python3-django ruby-activerecord && cat "$here"/{package-lock.json,pom.xml,requirements.txt}; } | sha256sum | cut -c 1-12)
dir=$("$here/../../scripts/cache-dir.sh" apps)/$key
exec 9>"$dir.lock"
flock 9
if [ ! -e "$dir/complete" ]; then
	rm -rf "$dir"
	"$here/../../scripts/fetch-source.sh" "$dir/downloads" "${sources[@]}"
	cd "$dir"
	for source in "${sources[@]}"; do
		dpkg-source -q --no-copy -x downloads/"$source"_*.dsc "$source"
	done
	rm -r downloads
	cp "$here"/package{,-lock}.json "$here/pom.xml" .
	npm ci --ignore-scripts --no-audit --no-fund
	mvn -B -q org.apache.maven.plugins:maven-dependency-plugin:3.6.1:copy-dependencies -DoutputDirectory=jars
	/usr/bin/python3 -m venv venv
	venv/bin/pip install -q --no-deps --no-compile -r "$here/requirements.txt"
	touch complete
fi >&2
echo "$dir"
