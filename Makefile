# multimaster
#
#	make			core, extensions and the command mtm
#	make deb		Debian packages of them, in build/deb
#	make install	puts them where PostgreSQL and the shell find them
#	make demo		a cluster in action; installs what is missing, as root
#	make check		some tests of every subsystem, in five minutes; installs what is missing, as root
#	make check-full	all that continuous integration runs; check-rest is what check leaves out of that
#	make check-release	every suite at full length, with assertions and on all versions; can be resumed
#	make check-assert	regress, isolation and cluster tests on a PostgreSQL with assertions
#	make check-versions	regress, isolation and cluster tests on the other supported PostgreSQL versions
#	make check-parallel	regress, isolation, differential and cluster tests with parallel apply forced on
#	make check-relaxed	regress, isolation, cluster and fault tests with relaxed consistency and one database
#	make check-twins	the regress tests in two copies of one template at once
#	make check-apps	Django, Active Record and other libraries on a stock server and on a cluster
#	make check-cdc	Debezium, pgcopydb and other change capture tools on a stock server and on a cluster
#	make check-packages	build the packages, and use them on a new Debian, as root
#	make coverage	which code the tests reach; takes LAYERS
#	make sim SEEDS=1000
#	make differential SEEDS=100	generated SQL on a cluster and on a stock server
#	make together SEEDS=20	all features at once under faults, as root
#	make soak MINUTES=30	random faults, as root
#	make failover	how long a cluster stands still when a node goes, as root
#	make hooks		a quick check before each commit
#	make clean
#
# PG_CONFIG chooses the PostgreSQL, 15 or later.
PG_CONFIG ?= pg_config
SEEDS ?= 200
DEMO_DIR ?= /tmp/multimaster-demo
DEMO_PORT ?= 7541
JOBS ?= $(shell nproc 2>/dev/null || echo 2)

EXTENSIONS = $(patsubst %/Makefile,%,$(sort $(wildcard ext/*/Makefile)))
CLEANED = core cli $(EXTENSIONS) $(patsubst %/Makefile,%,$(shell grep -l '^clean:' tests/*/Makefile))

export PG_CONFIG

all: core $(EXTENSIONS) cli

core cli:
	$(MAKE) -C $@

$(EXTENSIONS): core
	$(MAKE) -C $@

install: all
	for dir in $(EXTENSIONS) cli; do $(MAKE) -C $$dir install || exit 1; done

uninstall:
	for dir in $(EXTENSIONS) cli; do $(MAKE) -C $$dir uninstall || exit 1; done

# What PostgreSQL loads must be what was just built.
installed: all
	@if [ "$$(id -u)" = 0 ]; then \
		$(MAKE) --no-print-directory install; \
	else \
		scripts/check-installed.sh; \
	fi

deb:
	scripts/install-packages.sh deb
	packaging/build-deb.sh build/deb

demo:
	scripts/install-packages.sh build
	$(MAKE) -j$(JOBS) all
	$(MAKE) --no-print-directory installed
	scripts/demo.sh $(DEMO_DIR) $(DEMO_PORT)

ready-to-test:
	scripts/install-packages.sh test
	$(MAKE) -j$(JOBS) all
	$(MAKE) --no-print-directory installed

check: ready-to-test
	tests/run-all.sh --quick

check-rest: ready-to-test
	tests/run-all.sh --rest

check-full: ready-to-test
	tests/run-all.sh

check-release: ready-to-test
	tests/release.sh

.PHONY: ready-to-test check-rest check-full check-release

# Builds that PostgreSQL once, from its source package.  Takes LAYERS, TESTS and JOBS.
check-assert:
	scripts/install-packages.sh test
	scripts/install-packages.sh assert
	tests/assert/run.sh

coverage:
	scripts/install-packages.sh test
	scripts/install-packages.sh coverage
	tests/coverage/run.sh $(LAYERS)

sim: core
	$(MAKE) -C tests/sim sim SEEDS=$(SEEDS)

# tests/differential/README.md lists the variables.
differential: $(if $(ASSERT)$(RELEASE),,all)
	scripts/install-packages.sh test
ifdef ASSERT
	scripts/install-packages.sh assert
endif
	$(if $(ASSERT),tests/assert/run.sh) $(MAKE) -C tests/differential differential SCRIPT='$(abspath $(SCRIPT))'

# tests/together/README.md lists the variables.
together: $(if $(ASSERT),,all)
	scripts/install-packages.sh test
ifdef ASSERT
	scripts/install-packages.sh assert
endif
	$(if $(ASSERT),tests/assert/run.sh) $(MAKE) -C tests/together together

# PostgreSQL's own tests through a node; fetches its source package
pgregress: installed
	$(MAKE) -C tests/pgregress pgregress

# Takes VERSIONS, LAYERS, TESTS, JOBS and PART.
check-versions:
	scripts/install-packages.sh test
	$(MAKE) -C tests/versions check

check-parallel: installed
	scripts/install-packages.sh test
	$(MAKE) -C tests/t parallel
	MTM_TEST_PARALLEL=single WITH_LOADS=1 tests/run-all.sh regress isolation differential t
	$(MAKE) -C tests/t random-runs

check-relaxed: installed
	scripts/install-packages.sh test
	MTM_TEST_CLUSTER=relaxed WITH_LOADS=1 tests/run-all.sh regress isolation t faults

check-twins: installed
	$(MAKE) -C tests/regress check-twins

# Takes APPS, TARGETS, KINDS, CONSISTENCY and RELEASE; see tests/apps/README.md.
check-apps: $(if $(RELEASE),,all)
	scripts/install-packages.sh test
	$(MAKE) -C tests/apps check

# Takes TOOLS, TARGETS, ROLE and RELEASE; see tests/cdc/README.md.
check-cdc: $(if $(RELEASE),,all)
	scripts/install-packages.sh test
	$(MAKE) -C tests/cdc check

check-packages:
	scripts/install-packages.sh packages
	$(MAKE) -C tests/packages use

bench: installed
	$(MAKE) -C tests/bench bench

soak failover: installed
	$(MAKE) -C tests/faults $@

hooks:
	git config core.hooksPath scripts/hooks

# The reference pages that the command prints itself
docs: cli
	cli/mtm help --markdown > docs/reference/mtm.md
	cli/mtm help exit-codes --markdown > docs/reference/exit-codes.md

# The manual as HTML, in build/site
.PHONY: site
site:
	PYTHONDONTWRITEBYTECODE=1 mkdocs build --strict

clean:
	for dir in $(CLEANED); do $(MAKE) -C $$dir clean || exit 1; done
	rm -rf build

.PHONY: all core cli $(EXTENSIONS) install uninstall installed deb demo check check-apps check-cdc check-assert check-versions check-parallel check-relaxed check-twins check-packages coverage sim differential together bench pgregress soak failover hooks docs clean
