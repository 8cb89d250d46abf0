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

# For ../release.sh
release-steps:
	@majors=$$(./run.sh --list) && printf -- '-C ../.. check-versions VERSIONS=%s\n' $$majors

.PHONY: release-steps check remove
