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
	$(MAKE) -C ../tools all
	prove $(PROVE_FLAGS) --timer -v popular.t

.PHONY: extensions popular
