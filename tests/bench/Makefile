# Speed of a cluster next to one stock server, in one run.  Needs the command
# mtm built and the extension installed.
#
#	make bench								workloads, trips and pgbench (12 minutes); see docs/reference/performance.md
#	make bench BENCH="--rounds 1"			only pgbench, with these options (see bench.pl)
#	make workloads							application workloads and apply capacity
#	make workloads WORKLOADS="--only tpcc"	(see workloads.pl)
#	make pgbench							small transactions and COPY; its plot in build/
#	make trips								network round trips per operation
#	make trips TRIPS="--only order"			(see trips.pl)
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
BENCH ?= --systems physical,cluster,strict,leased --cells n:1,n:16,read:8,copy:1 \
	--seconds 1.2 --rounds 3 --plot ../../build/throughput.svg
WORKLOADS ?=
TRIPS ?=
SIZE ?=
CATCHUP ?=
LARGE ?=
AWAY ?= --seconds 600
GROW ?=
BACKLOG ?=
VERIFY ?=

# Not prerequisites, which make -j would run at the same time
bench:
ifeq ($(origin BENCH),file)
	$(MAKE) workloads
	$(MAKE) trips
endif
	$(MAKE) pgbench

relay:
	$(MAKE) -C ../faults linkproxy

trips: relay
	./trips.pl $(TRIPS)

workloads: relay
	./workloads.pl $(WORKLOADS)

pgbench: relay
	$(MAKE) -C ../tools bare_commit
	mkdir -p ../../build
	./bench.pl $(BENCH)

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

# For ../release.sh: none, because a benchmark cannot pass or fail
release-steps:
	@true

.PHONY: release-steps bench relay trips workloads pgbench size catchup large backlog away grow verify
