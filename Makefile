# multimaster
#
#	make			core, extensions and the command mtm
#	make deb		Debian packages of them, in build/deb
#	make install	puts them where PostgreSQL and the shell find them
#	make demo		a cluster in action; installs what is missing, as root
#	make check		some tests of every subsystem, in five minutes; installs what is missing, as root
#	make check-full	the tests of continuous integration, and the other short ones
#	make check-release	every kind of test, on PostgreSQL 18 with assertions and on the other versions
#	make soak MINUTES=60	exhaustive sweeps and fresh seeds; continues where it stopped
#	make differential SEEDS=100	generated SQL on a cluster and on a stock server
#	make together SEEDS=20	all features at once under faults, as root
#	make bench		speed on PostgreSQL 18, next to a primary with standbys
#	make failover	how long a cluster stands still when a node goes, as root
#	make hooks		a quick check before each commit
#	make clean
#
# PG_CONFIG chooses the PostgreSQL, 15 or later.  OPTIONS are for tests/run, such as --assert.
PG_CONFIG ?= pg_config
BENCH_VERSION ?= 18
DEMO_DIR ?= /tmp/multimaster-demo
DEMO_PORT ?= 7541
JOBS ?= $(shell nproc 2>/dev/null || echo 2)

EXTENSIONS = $(patsubst %/Makefile,%,$(sort $(wildcard ext/*/Makefile)))
CLEANED = core cli $(EXTENSIONS) $(patsubst %/Makefile,%,$(shell grep -l '^clean:' tests/*/Makefile))

# A relative path would not be found from the subdirectories.  MAKEOVERRIDES hands the value on to
# them in place of the one from the command line.
ifneq ($(findstring /,$(filter-out /% ~%,$(firstword $(PG_CONFIG)))),)
override PG_CONFIG := $(CURDIR)/$(PG_CONFIG)
MAKEOVERRIDES += PG_CONFIG=$(PG_CONFIG)
endif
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
	@scripts/install-packages.sh build
	@scripts/phase.sh "Building multimaster" $(MAKE) -j$(JOBS) installed
	@scripts/demo.sh "$(DEMO_DIR)" $(DEMO_PORT)

check: TESTS = check
check-full: TESTS = check full
check-release: TESTS = release
soak: TESTS = soak $(if $(MINUTES),--minutes $(MINUTES))
differential together: TESTS = --seed $(SEED) $@/main.py -- $(if $(SEEDS),--seeds $(SEEDS)) $(ARGUMENTS)
differential: SEED ?= 1
together: SEED ?= $(shell date +%s)

# The runner needs Python, which is among these packages.
check check-full check-release soak differential together:
	@scripts/install-packages.sh test
	@tests/run $(OPTIONS) $(TESTS)

bench failover:
	@scripts/install-packages.sh test bench
	@tests/versions/provide.sh $(BENCH_VERSION) $(MAKE) -C tests/bench $@ TABLES=$(CURDIR)/build/bench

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
	rm -rf build tests/*/log tests/*/results tests/regress/regression.*

.PHONY: all core cli $(EXTENSIONS) install uninstall installed deb demo check check-full check-release soak differential together bench failover hooks docs clean
