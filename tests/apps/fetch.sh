#!/bin/bash
# Fetches the packages from npm, PyPI, Maven Central and the Go module proxy, and the test suites that only Debian's source packages contain.
# Prints the directory that has them, which all checkouts share.
set -euo pipefail

here=$(cd "$(dirname "$0")" && pwd)
command -v npm >/dev/null || "$here/../../scripts/install-packages.sh" npm >&2

unpack()
{
	local into=$1 source
	shift
	"$here/../../scripts/fetch-source.sh" "$into/downloads" "$@"
	for source; do
		dpkg-source -q --no-copy -x "$into/downloads/$source"_*.dsc "$into/$source"
	done
	rm -r "$into/downloads"
}

# pyenv follows .python-version only inside the checkout.
python=$(cd "$here" && python3 -c 'import sys; print(sys.executable)')
key=$({ "$python" --version && dpkg-query -W python3-django ruby-activerecord && cat "$here"/{go.sum,package-lock.json,pom.xml,requirements.txt}; } | sha256sum | cut -c 1-12)
dir=$("$here/../../scripts/cache-dir.sh" apps)/$key
exec 9>"$dir.lock"
flock 9
if [ ! -e "$dir/complete" ]; then
	rm -rf "$dir"
	unpack "$dir" python-django rails
	SUITE=trixie unpack "$dir/trixie" rails ruby-concurrent ruby-connection-pool
	cd "$dir"
	cp "$here"/{package.json,package-lock.json,pom.xml,go.mod,go.sum} .
	# Debian's Go is too old.
	go=(go)
	if ! go list -m >/dev/null 2>&1; then
		micromamba create -q -y -p "$dir/go" --override-channels -c conda-forge 'go-nocgo>=1.27'
		go=(micromamba run -p "$dir/go" go)
	fi
	"${go[@]}" test -c -o river.test github.com/riverqueue/river
	"${go[@]}" build -o test2json cmd/test2json
	npm ci --ignore-scripts --no-audit --no-fund
	mvn -B -q org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies -DoutputDirectory=jars
	"$python" -m venv venv
	venv/bin/pip install -q --no-deps --no-compile -r "$here/requirements.txt"
	touch complete
fi >&2
echo "$dir"
