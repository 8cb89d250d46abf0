# The tests on a PostgreSQL with assertions are started by "make check-assert" at the top.

# For ../release.sh
release-steps:
	@echo '-C ../.. check-assert'

.PHONY: release-steps
