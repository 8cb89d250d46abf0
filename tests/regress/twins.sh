# shellcheck shell=bash disable=SC2154
# Sourced by run.sh --twins: runs each test in two copies of one template at the same time.
#
# Each copy gets its own edition of the scripts and expected files.  Only the names of the database, the roles and the
# other server-wide objects differ, and they keep their lengths.

twins=(a b)

# The one answer that differs outside the home
update_error="extension \"multimaster\" can only be updated in the cluster's home database"
update_hint='Update it in database "regression".  The other replicated databases follow.'

# These cannot share the server with their twin, so they run in one copy after the other
is_server_wide()
{
	case $1 in
		differences) ;;	# has settings that the comparison of the nodes cannot attribute to a copy
		local) ;;	# counts the entries of the log
		pg16 | pg17) ;;	# drop members of roles, which the comparison in the twin can then see without a name
		roles) ;;	# changes the superuser's password
		*) return 1 ;;
	esac
}

make_twins()
{
	local twin token

	psql -Xq -v ON_ERROR_STOP=1 -d "$NODE1" -c "SELECT mtm.set_new_databases('replicated')" -c 'CREATE DATABASE model' >/dev/null
	for twin in "${twins[@]}"; do
		psql -Xq -d "$NODE1" -c "CREATE DATABASE regressio$twin TEMPLATE model"
		mkdir -p "$dir/$twin" "$here/results/$twin"
		cp -r "$here/sql" "$here/expected" "$here/include" "$dir/$twin"
		sed -i -E "/replicate_all_databases/!s/\\bregression\\b/regressio$twin/g; s/\\bregress([_ %\\\\])/regres$twin\\1/g" "$dir/$twin"/*/*
		sed -i 's/ The cluster replicates only database .*//' "$dir/$twin/expected/refused.out"
		# An MD5 password is salted with the name of its role
		cp "$here/sql/roles.sql" "$dir/$twin/sql"
		cp "$here/expected/roles.out" "$dir/$twin/expected"
		sed -i -E -e 's/^ERROR: .*(version 77.1|version "nonsense").*/ERROR:  '"$update_error/" \
			-e "s/^HINT:  Install (release 77.1|the extension's files).*/HINT:  $update_hint/" "$dir/$twin/expected/own_extension.out"
		# The twin may change its roles while the nodes are compared
		sed -i "s/ FROM line;/ FROM line WHERE line !~ '^(role|member|setting) .*regres[^s$twin]';/" "$dir/$twin/include/contents.inc"
	done
	# Some tests expect a database that they create to be local
	token=$(psql -XAtq -v ON_ERROR_STOP=1 -d "$NODE1" -c "SELECT FROM mtm.set_new_databases('local')" -c 'SELECT mtm.applied_index()')
	psql -Xq -d "$NODE2" -c "SELECT mtm.wait_for($token)" >/dev/null
	psql -Xq -d "$NODE3" -c "SELECT mtm.wait_for($token)" >/dev/null
}

# TWIN TEST
run_in_twin()
{
	local database=regressio$1 output=$here/results/$1

	if NODE1="$NODE1 dbname=$database" NODE2="$NODE2 dbname=$database" NODE3="$NODE3 dbname=$database" \
		REGRESS_INCLUDE=$dir/$1/include run_tests "$dir/$1" "$output" "$database" "$2" >"$output/$2.log" 2>&1; then
		echo "$2 in $database .. ok"
	else
		cat "$output/regression.diffs" >>"$here/regression.diffs"
		echo "$2 in $database .. FAILED; see $here/regression.diffs"
		return 1
	fi
}

run_twins()
{
	local name first status=0

	rm -f "$here/regression.diffs"
	make_twins
	for name in "$@"; do
		run_in_twin "${twins[0]}" "$name" &
		first=$!
		if is_server_wide "$name"; then
			wait "$first" || status=1
		fi
		run_in_twin "${twins[1]}" "$name" || status=1
		wait "$first" || status=1
	done
	return "$status"
}
