#!/bin/bash
# Prints a checksum of everything that some tests depend on, so that their result can be remembered.
#
#	inputs.sh PATH...			files or directories below tests/, such as "faults" or "t/ddl/views.t"
#	inputs.sh					only what all cluster tests depend on
#	inputs.sh --list PATH...	the names of the files instead
#
# Tests depend on
#
#	- the versions of PostgreSQL and the compiler, and the scripts that build and run them;
#	- the product's code;
#	- their own files;
#	- the libraries of their directory, which are all its files except *.t;
#	- the libraries of each directory that any of those files refer to as "../NAME" or "tests/NAME";
#	- the pages of the manual that those files name, or all pages if they build the names.
#
# The exceptions are in find_inputs().
set -euo pipefail

cd "$(dirname "$0")/.."

# The files below these paths that Git does not ignore, one a line
files()
{
	git -c core.quotePath=false ls-files --cached --others --exclude-standard -- "$@" |
		grep -vxF -e "$deleted" || [ $? = 1 ]
}

# The lines of the files on standard input, without comments and expected output
code()
{
	sed '/^$/d; /\/expected\//d' | xargs -rd '\n' grep -hIvE '^\s*(#( |$)|/?\*|//|--)' || true
}

# Appends the files below these paths to "found", except Markdown and names that match the pattern $1
add()
{
	mapfile -t -O ${#found[@]} found < <(files "${@:2}" | sed -E "/\\.md\$/d; /$1/d")
}

find_inputs()
{
	local path suite used=" " found=() pending=() text=

	files Makefile .ci scripts ':(glob)tests/*' | sed '/\.md$/d'
	case $* in
		# These check the whole repository.
		lint | cli) files && return ;;
		# These use no cluster, and continuous integration skips them when it can.
		sim) add '^$' core tests/sim ;;
		fuzz) add '^$' core ext/multimaster/src/consensus/raft_log tests/fuzz tests/unit ;;
		tools) add '^$' tests/tools ':(glob)tests/t/*' tests/pgregress/spread.pl ;;
		*)
			files core ext cli packaging | sed '/\.md$/d'
			for path in "$@"; do
				[ -e "tests/$path" ] || { echo "tests/$path does not exist" >&2 && return 1; }
				add '^$' "tests/$path"
				pending+=("${path%%/*}")
			done
			;;
	esac

	while [ ${#pending[@]} -gt 0 ]; do
		for suite in "${pending[@]}"; do
			[[ $used == *" $suite "* ]] || add '\.t$' "tests/$suite"
			used+="$suite "
		done
		text=$(printf '%s\n' "${found[@]}" | code)
		pending=()
		# cli/mtm is the product, and pgregress/fetch.sh only downloads PostgreSQL.
		while read -r suite; do
			[[ $used == *" $suite "* || ! -d tests/$suite ]] || pending+=("$suite")
		done < <(grep -oP '(\.\./|\btests/)\K[a-z]+\b(?!/mtm\b|/fetch\.sh)' <<<"$text" | sort -u)
	done

	[ ${#found[@]} = 0 ] || printf '%s\n' "${found[@]}"
	if grep -qP '(\bdocs/|/docs\b|"docs")(?!/?[\w/.-]+\.md\b)|\bbuild-deb\b' <<<"$text"; then
		files docs mkdocs.yml README.md
	else
		files docs README.md | grep -xFf <(grep -oP '\bdocs/[\w/.-]+\.md|\bREADME\.md' <<<"$text") || [ $? = 1 ]
	fi
}

deleted=$(git -c core.quotePath=false ls-files --deleted)
if [ "${1:-}" = --list ]; then
	shift
	find_inputs "$@" | LC_ALL=C sort -u
	exit
fi
inputs=$(find_inputs "$@" | LC_ALL=C sort -u | xargs -rd '\n' sha256sum --)
sha256sum <<<"$inputs $("${PG_CONFIG:-pg_config}" --version) $("${CC:-cc}" --version)" | cut -c 1-32
