#!/bin/bash
# Fetches Debezium and the Singer tap.  Prints the directory that has them, which all checkouts share.
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)
cache=$("$here/../../scripts/cache-dir.sh" cdc)

key=$({ python3 --version && cat "$here"/{pom.xml,requirements.txt}; } | sha256sum | cut -c 1-12)
dir=$cache/$key
exec 9>"$dir.lock"
flock 9
if [ ! -e "$dir/complete" ]; then
	rm -rf "$dir"
	mkdir "$dir"
	cd "$dir"
	cp "$here/pom.xml" .
	mvn -B -q org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies -DoutputDirectory=jars
	python3 -m venv singer
	# The tap declares that it needs Python 3.9 or older, but works with later versions.
	singer/bin/pip install -q --no-deps --ignore-requires-python -r "$here/requirements.txt"
	touch complete
fi >&2
echo "$dir"
