# Speed of a cluster next to one stock server, in one run.  Needs the command
# mtm built and the extension installed.
#
#	make bench								workloads, then pgbench; see docs/reference/performance.md
#	make bench BENCH="--rounds 1"			only pgbench, with these options (see bench.pl)
#	make workloads							application workloads and apply capacity (under 8 minutes, 15 GB)
#	make workloads WORKLOADS="--only tpcc"	(see workloads.pl)
#	make pgbench							small transactions and COPY (40 minutes, some 30 GB); its plot in build/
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
BENCH ?= --systems physical,cluster,spread --cells n:1,n:8,n:32,tpcb:1,tpcb:8,tpcb:32,insert:1,read:8,hot:3,copy:1 \
	--seconds 6 --bare --plot ../../build/throughput.svg
WORKLOADS ?=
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
endif
	$(MAKE) pgbench

workloads:
	./workloads.pl $(WORKLOADS)

pgbench:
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

.PHONY: release-steps bench workloads pgbench size catchup large backlog away grow verify
