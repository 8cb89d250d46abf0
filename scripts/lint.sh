#!/bin/bash
# Looks for bugs in C, shell and Python files.  .clang-tidy has the checks for C.
#
#	lint.sh [--full] [--no-exemptions] [FILE...]
#	lint.sh --list-checked | --list-exempt
#
# Files that existed at the commit that added the linter are exempt, also after a rename.
#
# By default the static analyzer, which is slow, runs only on .c files that have changed since the
# last release, and explores fewer paths.  A file that has passed is not checked again until its own
# text changes, so a changed header costs one run of clang-tidy.  With --full the analyzer runs at
# full depth on every file, and again whenever an included file changes.  See also cache-dir.sh.
#
# Exit code: 1 if it finds something or fails; 2 if the history is missing.
set -uo pipefail

boundary=78ea957a6243afe6f7ce06487aea112c3074e100

caller=$PWD
cd "$(dirname "$0")/.." || exit 1

git()
{
	command git -c core.quotePath=off "$@"
}

pg_config=${PG_CONFIG:-pg_config}

full='' exemptions=yes list=''
while [[ ${1:-} = -* ]]; do
	case $1 in
		--full) full=yes ;;
		--no-exemptions) exemptions= ;;
		--list-checked | --list-exempt) list=$1 ;;
		*) echo "usage: lint.sh [--full] [--no-exemptions] [--list-checked | --list-exempt] [FILE...]" >&2; exit 1 ;;
	esac
	shift
done

release=$(awk '/^[0-9]/ { commit = $2 } END { print commit }' tests/upgrade/releases)
for commit in "$boundary" "$release"; do
	if ! git cat-file -e "$commit^{commit}" 2>/dev/null; then
		echo "skipped: the history has no commit $commit (a full clone has it)"
		exit 2
	fi
done

# existing [PATH...]
existing()
{
	git ls-files --cached --others --exclude-standard -- "$@" | grep -vxFf <(git ls-files --deleted) | sort -u
}

# Renames are followed one commit at a time: compared with the boundary directly, a file that has
# moved and changed a lot would look new.
exempt()
{
	[ -n "$exemptions" ] || return 0
	{
		git ls-tree -r --name-only "$boundary"
		git log --reverse --topo-order --format= --name-status -M --diff-filter=R "$boundary..HEAD"
		git diff --name-status -M --diff-filter=R HEAD
	} | awk -F '\t' '
		NF == 1 { old[$1] }
		NF == 3 && $2 in old { delete old[$2]; old[$3] }
		END { for (file in old) print file }'
}

paths=()
for path in "$@"; do
	paths+=("$(cd "$caller" && realpath -ms -- "$path")")
	[ -n "$(existing "${paths[-1]}")" ] || { echo "lint.sh: $path matches no file of the project" >&2; exit 1; }
done
set -- "${paths[@]}"

checked=$(existing | grep -vxFf <(exempt))
files=$(existing "$@" | grep -xFf <(echo "$checked"))
case $list in
	--list-checked) grep . <<<"$files"; exit 0 ;;
	--list-exempt) existing "$@" | grep -vxFf <(echo "$checked"); exit 0 ;;
esac

# Prints a line for each run of clang-tidy: the depth of the analysis, the .c file to compile, and
# the files whose findings count.  A header is checked through one .c file that includes it,
# directly if possible, and preferably one that is checked anyway.
c_runs()
{
	awk -F '"' -v full="$full" '
		function included(header, rank)
		{
			rank += 4 * (file ~ /\.c$/) + 2 * (file in checked)
			if (rank > best[header]) { best[header] = rank; includer[header] = file }
		}
		FILENAME == ARGV[1] { changed[$0]; next }
		FILENAME == ARGV[2] { exists[$0]; next }
		FILENAME == ARGV[3] {
			checked[$0]
			if (/\.c$/) counted[$0] = " " $0
			if (/\.h$/) headers[++n] = $0
			next
		}
		{
			file = $1; sub(/:.*/, "", file)
			path = file; sub(/[^\/]*$/, $2, path)
			while (sub(/[^\/]+\/\.\.\//, "", path)) continue
			if (path in exists) included(path, $2 ~ /^\.\./ ? 1 : 2)
			else { included($2, 1); included("core/" $2, 1); included("ext/multimaster/src/" $2, 1) }
		}
		END {
			for (i = 1; i <= n; i++) {
				file = headers[i]
				for (level = 0; level < 10 && file ~ /\.h$/; level++) file = includer[file]
				if (file ~ /\.c$/) counted[file] = counted[file] " " headers[i]
			}
			for (file in counted)
				print (!(file in checked) ? "none" : full ? "full" : file in changed ? "shallow" : "none"), file counted[file]
		}' <(git diff --name-only -M100% --diff-filter=AM "$release"; git ls-files --others --exclude-standard) \
		<(existing) <(echo "$checked") <(git grep --untracked '^#include "' -- '*.[ch]')
}

# tidy DEPTH FILE COUNTED...
tidy()
{
	local depth=$1 file=$2 options=() inputs key
	local flags=(-std=gnu2x -D_GNU_SOURCE -I. -Icore -Iext/multimaster/src -I"$server_headers" -I"$client_headers")

	shift 2
	inputs=("$@")
	if [ -n "$full" ]; then
		mapfile -t inputs < <(cc -M -MG "${flags[@]}" "$file" | tr -s ' \\' '\n' | tail -n +2)
	fi
	key=$({ echo "$setup $depth $file $*"; cat -- "${inputs[@]}"; } | sha256sum) || return 1
	key=$passed/${key%% *}
	[ ! -e "$key" ] || return 0

	case $depth in
		none) options=('--checks=-clang-analyzer-*') ;;
		# A tenth of the default limit for each function
		shallow) flags+=(-Xclang -analyzer-config -Xclang max-nodes=22500) ;;
	esac
	# The filter compares the ends of paths.  Only the last directory is given, because of includes with "..".
	options+=("--line-filter=[$(printf '%s\n' "$@" | sed -E 's|.*/(.*/)|\1|; s|.*|{"name":"&"}|' | paste -sd ,)]")
	clang-tidy-22 --quiet --config-file=.clang-tidy --header-filter=. "${options[@]}" "$file" -- "${flags[@]}" || return 1
	touch "$key"
}

shell_files=()
python_files=()
while read -r file; do
	line=
	[ ! -f "$file" ] || read -r -n 100 line <"$file"
	if [[ $file = *.py || $line = '#!'*python* ]]; then
		python_files+=("$file")
	elif [[ $file = *.sh || $line =~ ^#!.*[/\ ](ba|da)?sh( |$) ]]; then
		shell_files+=("$file")
	fi
done <<<"$files"

failed=0
runs=$(c_runs | awk 'NR == FNR { wanted[$0]; next } { for (i = 3; i <= NF; i++) if ($i in wanted) { print; next } }' \
	<(echo "$files") -) || exit 1
if [ -n "$runs" ]; then
	server_headers=$("$pg_config" --includedir-server) && client_headers=$("$pg_config" --includedir) &&
		passed=$(scripts/cache-dir.sh lint) &&
		setup=$(clang-tidy-22 --version | grep version && "$pg_config" --version && sha256sum .clang-tidy scripts/lint.sh) || exit 1
	export server_headers client_headers passed setup full
	export -f tidy
	# Huge pages save the analyzer about a tenth of its time.
	GLIBC_TUNABLES=glibc.malloc.hugetlb=1:glibc.malloc.top_pad=67108864 \
		xargs -P "$(nproc)" -L 1 bash -o pipefail -c 'tidy "$@"' bash <<<"$runs" \
		2> >(grep -v ' generated\.$' >&2) || failed=1
fi
if [ ${#shell_files[@]} -gt 0 ]; then
	shellcheck --severity=warning "${shell_files[@]}" || failed=1
fi
if [ ${#python_files[@]} -gt 0 ]; then
	pyflakes3 "${python_files[@]}" || failed=1
fi
exit $failed
