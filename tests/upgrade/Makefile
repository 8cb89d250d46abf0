# Earlier releases and this one in the same cluster.  Needs the whole history of the
# repository, which the earlier ones are built from, else the
# tests are skipped.
#
#	make check					from the oldest release and the last two
#	make long					from every release

# These have to build further releases, or run a long load
LONG_TESTS = 013_rebuild.t 015_compression.t 016_row_fence.t 017_extended_records.t 018_throttle.t 019_background_check.t \
	021_acknowledged.t 022_ddl_names.t 025_conflicts.t 025_mismatches.t 027_lost_node.t 032_origins.t
TESTS ?= $(filter-out $(if $(MTM_TEST_RELEASES),,$(LONG_TESTS)),$(sort $(wildcard *.t)))
JOBS ?= 2

tools:
	$(MAKE) -C ../tools all

check: tools
	prove -j$(JOBS) $(PROVE_FLAGS) --timer $(TESTS)

long:
	MTM_TEST_RELEASES=all MTM_TEST_LIMIT=0 $(MAKE) check

# Only builds them, which takes as long as a test
releases:
	perl -I. -I../t -MMtmRelease -e 'MtmRelease->build'

# For ../release.sh
release-steps:
	@echo long

.PHONY: release-steps tools check long releases
