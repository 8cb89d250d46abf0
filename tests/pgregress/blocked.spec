# Runs before the isolation suite.  The tester's own function calls the C code of pg_blocking_pids(), and so misses
# the waits that the SQL function adds.

session s
step replace
{
	ALTER FUNCTION pg_isolation_test_session_is_blocked RENAME TO waits_in_queue;
	CREATE FUNCTION pg_catalog.pg_isolation_test_session_is_blocked(pid int, holders int[]) RETURNS bool
	RETURN waits_in_queue(pid, holders) OR pg_blocking_pids(pid) && holders;
}

permutation replace
