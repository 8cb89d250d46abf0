#!/bin/bash
# Looks for bugs in the C, shell and Python files that are new since the first release;
# older ones were written without it.  .clang-tidy has the checks for C.
#
#	lint.sh [FILE...]		only these, if they are new
#	lint.sh --all FILE...	these, new or not
#
# The analysis of a C file takes seconds.  It is not repeated for a file that has passed with
# the same contents, headers, checks and clang-tidy; see cache-dir.sh.
#
# Exit code: 1 if it finds something; 2 if it can't tell what is new, and says so.
set -uo pipefail

top=$(cd "$(dirname "$0")/.." && pwd)
cd "$top" || exit 1
pg_config=${PG_CONFIG:-pg_config}

# Today's names of the files in that commit.  Renames are followed one commit at a time: compared
# with the commit directly, a file that has moved and changed a lot would look new.
old_files()
{
	{
		git ls-tree -r --name-only "$1"
		git log --reverse --topo-order --format= --name-status -M --diff-filter=R "$1..HEAD"
		git diff --name-status -M --diff-filter=R HEAD
	} | awk -F '\t' '
		NF == 1 { old[$1] }
		NF == 3 && $2 in old { delete old[$2]; old[$3] }
		END { for (file in old) print file }'
}

if [ "${1:-}" = --all ]; then
	shift
	files=("$@")
else
	base=$(awk '!/^#/ { print $2; exit }' tests/upgrade/releases)
	if ! git cat-file -e "$base^{commit}" 2>/dev/null; then
		echo "skipped: the history has no commit $base (a whole clone has it)"
		exit 2
	fi
	mapfile -t files < <(git ls-files --cached --others --exclude-standard -- "$@" |
		grep -vxFf <(old_files "$base"; git ls-files --deleted))
fi

c_files=()
headers=()
shell_files=()
python_files=()
for file in "${files[@]}"; do
	case $file in
		*.c) c_files+=("$file") ;;
		*.h) headers+=("$file") ;;
		*.py) python_files+=("$file") ;;
		*.sh) shell_files+=("$file") ;;
		*) head -n 1 "$file" 2>/dev/null | grep -aqE '^#!.*\b(ba)?sh\b' && shell_files+=("$file") ;;
	esac
done

# A header is read with a file that includes it.  What is said of that file counts
# only if it is one of those to look at.
wanted=$(printf '{"name":"%s"},' "${c_files[@]}" "${headers[@]}")
for header in "${headers[@]}"; do
	includes="^#include \"(.*/)?$(basename "$header")\""
	[ ${#c_files[@]} -gt 0 ] && grep -qE "$includes" "${c_files[@]}" && continue
	mapfile -t -O ${#c_files[@]} c_files < <(git grep -lE "$includes" -- '*.c' | head -n 1)
done

# tidy FLAGS... FILE
tidy()
{
	local file=${!#} flags=("${@:1:$#-1}") inputs key=

	if inputs=$(cc -M "${flags[@]}" "$file" 2>/dev/null); then
		inputs=$(tr -s ' \\' '\n' <<<"${inputs#*:}" | grep .)
		# Also which of the inputs count: findings in the others are filtered out.
		key=$({
			echo "$tidy_version ${flags[*]}"
			tr , '\n' <<<"$wanted" | grep -Ff <(sed 's|.*/|/|' <<<"$inputs") | sort
			xargs sha256sum .clang-tidy scripts/lint.sh <<<"$inputs"
		} | sha256sum | cut -c 1-64) || key=
	fi
	[ -z "$key" ] || [ ! -e "$passed/$key" ] || return 0
	clang-tidy --quiet --config-file=.clang-tidy --header-filter=. --line-filter="[${wanted%,}]" "$file" -- "${flags[@]}" || return 1
	[ -z "$key" ] || touch "$passed/$key"
}

failed=0
if [ ${#c_files[@]} -gt 0 ]; then
	flags=(-std=gnu11 -D_GNU_SOURCE -I. -Icore -Iext/multimaster/src
		-I"$("$pg_config" --includedir-server)" -I"$("$pg_config" --includedir)")
	passed=$(scripts/cache-dir.sh lint) && tidy_version=$(clang-tidy --version) || exit 1
	export passed tidy_version wanted
	export -f tidy
	# Huge pages save the analyzer about a tenth of its time.
	printf '%s\n' "${c_files[@]}" | GLIBC_TUNABLES=glibc.malloc.hugetlb=1:glibc.malloc.top_pad=67108864 \
		xargs -P "$(nproc)" -I '{}' bash -o pipefail -c 'tidy "$@"' bash "${flags[@]}" '{}' \
		2> >(grep -v ' generated\.$' >&2) || failed=1
fi
if [ ${#shell_files[@]} -gt 0 ]; then
	shellcheck --severity=warning "${shell_files[@]}" || failed=1
fi
if [ ${#python_files[@]} -gt 0 ]; then
	pyflakes3 "${python_files[@]}" || failed=1
fi
exit $failed
