# The cluster tests on other major versions of PostgreSQL; see run.sh.
#
#	make check
#	make check VERSIONS=18 TESTS=commit/replication.t
#	make remove				the servers and the builds for them
VERSIONS ?=

check:
	./run.sh $(VERSIONS)

remove:
	rm -rf "$$(../../scripts/cache-dir.sh versions)" ../../build/versions

# For ../release.sh: all tests on the newest version, with parallel apply; the quick ones on the others
release-steps:
	@set -e; majors=$$(./run.sh --list); paths="versions regress isolation $$($(MAKE) -s -C ../t folders)"; \
	for major in $$majors; do \
		[ "$$major" = "$${majors##* }" ] && how=MTM_TEST_PARALLEL=single || how=PART=quick; \
		echo "-C ../.. check-versions VERSIONS=$$major $$how # $$paths"; \
	done

.PHONY: release-steps check remove
