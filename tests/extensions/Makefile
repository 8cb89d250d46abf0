# All extensions that Debian packages for PostgreSQL 15, on a cluster whose nodes differ.
# Needs the command mtm built and the extension installed; the packages are installed as
# root.
#
#	make extensions NAMES="postgis pg_cron"		only these
#	make popular								ordinary use of a few that are installed, in both modes
NAMES ?=

extensions:
	../../scripts/install-packages.sh extensions
	$(MAKE) -C ../tools all
	prove $(PROVE_FLAGS) --timer -v extensions.t :: $(NAMES)

popular:
	$(MAKE) one TEST=popular.t

one:
	$(MAKE) -C ../tools all
	prove $(PROVE_FLAGS) --timer -v $(TEST)

# For ../release.sh
release-steps:
	@printf '%s\n' extensions $(patsubst %,'one TEST=%',$(filter-out extensions.t,$(sort $(wildcard *.t))))

.PHONY: release-steps extensions popular one
