# The tests on a PostgreSQL with assertions are started by "make check-assert" at the top.

# For ../release.sh
release-steps:
	@echo '-C ../.. check-assert # assert regress isolation' $$($(MAKE) -s -C ../t folders)

.PHONY: release-steps
