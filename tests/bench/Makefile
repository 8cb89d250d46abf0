# Speed of a cluster next to one stock server, in one run.  Needs the command
# mtm built and the extension installed.
#
#	make bench								all PARTS (an hour, 15 GB in MTM_TEST_DIR); see docs/reference/performance.md
#	make bench PREVIOUS=PGBIN				also compares with the build in that PostgreSQL (75 minutes)
#	make bench PARTS="slow trips"			only these.  The tables of each part are kept in build/bench.
#	make bench BENCH="--rounds 1"			only pgbench, with these options (see bench.pl)
#	make capacity							the busiest server, next to a primary; needs sysbench
#	make capacity CAPACITY="--only shop"	(see capacity.pl)
#	make workloads							application workloads and apply capacity
#	make workloads WORKLOADS="--only tpcc"	(see workloads.pl)
#	make pgbench							small transactions; its plot in build/
#	make trips								network round trips per operation
#	make trips TRIPS="--only order"			(see trips.pl)
#	make slow								slow wake-ups, reads and flushes, as a model of large servers
#	make slow SLOW="--only flush"			(see slow.pl)
#	make databases							four busy databases next to one (see databases.pl)
#	make hot_rows							busy apply workers when all transactions update a few rows
#	make figures							durations and rates that tests record, next to their aims
#	make figures FIGURES=t/long/overload.t	(those of t/long only on request)
#	make size								what a commit costs as things grow
#	make catchup							a node that was away during 1,000,000 row changes
#	make catchup CATCHUP="--changes 100000 --rows 10"
#	make backlog							what the applier takes for transactions that have waited
#	make large								other transactions while a large one is committed
#	make large LARGE="--rows 10000000"		(10 GB in MTM_TEST_DIR; see large.pl)
#	make away								asynchronous nodes that write alone for ten minutes
#	make away AWAY="--changes 50000000"		(20 GB)
#	make grow								a server of 10 GB becomes three nodes (40 GB)
#	make verify								comparing the nodes, next to COPY TO (10 GB; see verify.pl)
BENCH ?= --systems physical,relaxed,cluster --cells n:1,n:16 --scale 4 --turn 5 --rounds 3 --plot ../../build/throughput.svg
PARTS ?= $(if $(filter file,$(origin BENCH)),capacity slow hot_rows databases pgbench workloads trips failover figures,pgbench)
PREVIOUS ?=
CAPACITY ?=
SLOW ?=
DATABASES ?=
WORKLOADS ?=
TRIPS ?=
RUNS ?= 6
SIZE ?=
CATCHUP ?=
LARGE ?=
AWAY ?= --seconds 600
GROW ?=
BACKLOG ?=
VERIFY ?=
FIGURES ?= $(shell cd .. && grep -rl --include='*.t' --exclude-dir=long --exclude-dir=tools record_speed | sort)

CFLAGS ?= -O2 -g
COMPARE = $(if $(PREVIOUS),--previous $(PREVIOUS))
TABLES = ../../build/bench
NEEDED_GB = 15

# /tmp is often in memory, where a flush costs nothing
export MTM_TEST_DIR ?= /var/tmp

# The parts are not prerequisites, which make -j would run at the same time
bench: disk
	@mkdir -p $(TABLES)
	@failed=; for part in $(PARTS); do \
		printf '\n## %s\n\n' $$part; \
		$(MAKE) -s --no-print-directory $$part >$(TABLES)/$$part.md || failed="$$failed $$part"; \
		cat $(TABLES)/$$part.md; \
	done; \
	test -z "$$failed" || { echo "these parts failed:$$failed" >&2; exit 1; }

disk:
	@test "$$(stat -f -c %T "$$MTM_TEST_DIR")" != tmpfs || \
		{ echo "$$MTM_TEST_DIR is in memory: set MTM_TEST_DIR to a directory on a disk" >&2; exit 1; }
	@test "$$(df -BG --output=avail "$$MTM_TEST_DIR" | tr -dc 0-9)" -ge $(NEEDED_GB) || \
		{ echo "$$MTM_TEST_DIR has less than $(NEEDED_GB) GB free: set MTM_TEST_DIR to another directory" >&2; exit 1; }

slow_waits.so: slow_waits.c
	$(CC) $(CFLAGS) -std=c2x -D_GNU_SOURCE -U_FORTIFY_SOURCE -Wall -Wextra -Werror -Wno-unused-parameter $(LDFLAGS) -shared -fPIC -o $@ $<

slow: slow_waits.so
	./slow.pl $(COMPARE) $(SLOW)

capacity: relay
	./capacity.pl $(COMPARE) $(CAPACITY)

hot_rows:
	./hot_rows.pl

databases: relay
	./databases.pl $(DATABASES)

relay:
	$(MAKE) -C ../faults linkproxy

trips: relay
	./trips.pl $(TRIPS)

failover:
	$(MAKE) -C ../faults failover RUNS=$(RUNS)

workloads: relay
	./workloads.pl $(COMPARE) $(WORKLOADS)

pgbench: relay
	$(MAKE) -C ../tools bare_commit
	mkdir -p ../../build
	./bench.pl $(COMPARE) $(BENCH)

figures:
	$(MAKE) -C ../tools all >&2
	$(MAKE) -C ../faults all >&2
	./figures.pl $(FIGURES)

size:
	./size.pl $(SIZE)

catchup:
	./catchup.pl $(CATCHUP)

large:
	./large.pl $(LARGE)

backlog:
	./backlog.pl $(BACKLOG)

away:
	./away.pl $(AWAY)

grow:
	./grow.pl $(GROW)

verify:
	./verify.pl $(VERIFY)

clean:
	rm -f slow_waits.so

.PHONY: clean bench disk capacity slow hot_rows databases relay trips failover workloads pgbench figures size catchup large backlog away grow verify
