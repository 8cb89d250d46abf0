# Tests of a whole cluster: each makes a sandbox of its own.  Needs the command
# mtm built and the extension installed.
#
#	make check					two tests at a time (JOBS=2)
#	make check TESTS='ddl/*.t conflicts/moved_rows.t'
#	make loads					the LOADS below; "make check" includes the HEAVY and LENGTHY ones only with WITH_LOADS=1
#	make long					loads of a minute each, COPY of a million rows, a slow recovery,
#								clients that use the protocol at random
#	make interrupted			every command of mtm interrupted and killed at MOMENTS=5 moments,
#								and killed before each of its steps (or STEP_SIGNAL=INT)
#	make pictures				the status page in chromium, into log/pictures
#	make dashboard				every query of the Grafana dashboard, against a Prometheus that scrapes a cluster
#	make statements				10,000 random utility statements
#	make merges					200 rounds of two and three asynchronous nodes, cut off and killed
#	make large					a transaction of 10 million rows, see long/
#	make limits					transactions just below and above the fixed limits of commit and apply
#	make backups				pgBackRest restores every archived row after node add and node rebuild
#	make administration			service files, included rules, risks in the status; the guides to migration and recovery
#	make unattended				mtm node run: REPEATS=20 simultaneous starts and crashes, then lost volumes
#	make jobs					mtm.is_writer(), the preferred writer, and the recipe for pg_cron, which it installs
#	make logical-failures		a subscription and three consumers of failover slots through FAULTS=30 faults, 20 s apart
#	make migrations				over 100 migration steps and pg_partman, which it installs, under writers and pg_dump;
#								MTM_TEST_MODES='stock strict relaxed async' selects the servers
#	make parallel				readers check the commit order while apply workers are killed
#	make injection-points		a wait, an error, a termination and a kill at each handover between processes
#	make random-runs			the comparison and load tests, with parallel apply in runs of random length
#	make timed					the tests that depend on the length of a load, with loads of a minute
#	make major					upgrades from PostgreSQL 15 to NEW_VERSION=18, which it installs
#	make overload				ten minutes of writes at three times the appliers' speed, then kill -9 of the writer
#	make queue					1,000 sessions of three nodes queue for one row for a minute
#	make lease-mutations		the history checker finds stale reads when read leases omit one of their waits
#	make comparisons			100 comparisons of each kind in each mode, while all nodes write and run DDL

include ../part.mk

# The part that "make check" at the top runs.  tests/README.md says which subsystem each is for.
QUICK = conflicts/append.t consensus/crash.t capture/exact_values.t locks/advisory.t locks/rows.t async/merge.t \
	ddl/materialized_views.t sequences/sequences_continue.t apply/apply.t verify/checksums.t monitoring/status.t node/gate.t
# These keep the processors busy for too long to run in continuous integration.
HEAVY = apply/large_early.t apply/streamed_inserts.t conflicts/pgbench.t apply/sick_node_referee.t \
	ddl/random_statements.t sequences/sequences_under_load.t verify/rows_under_load.t
# So do these together.  Each subject has another test that continuous integration does run.
LENGTHY = apply/applier_batches.t apply/catchup.t apply/copy.t apply/flow_control.t apply/kept_inserts.t \
	apply/large_transactions.t apply/make_way.t apply/neighbours.t apply/no_index.t async/merge_memory.t \
	commands/every_command.t commands/max_rate.t commands/one_directory.t commit/compressed_values.t \
	conflicts/brute_force.t conflicts/row_fence.t consensus/referee_setup.t consensus/restart_orders.t databases/twins.t \
	ddl/ddl_overlap.t ddl/ddl_races.t ddl/waits.t members/add_node_later.t monitoring/status_page_browser.t \
	proxy/proxy_files.t verify/command.t verify/objects.t verify/repair.t verify/repair_obstacles.t
LOADS = consensus/crash.t ddl/ddl_races.t ddl/ddl_load.t $(HEAVY)
# These start first, so that the run does not end with one of them running alone.
SLOWEST = $(wildcard consensus/crash.t apply/sick_node.t commit/replication.t async/merge_obstacles.t \
	consensus/referee.t proxy/pool_after_failure.t sequences/sequences.t verify/*.t)
USUAL = $(filter-out long/% major/% $(HEAVY) $(LENGTHY),$(SLOWEST) $(filter-out $(SLOWEST),$(sort $(wildcard */*.t))))
TESTS ?= $(call part,$(if $(WITH_LOADS),$(HEAVY) $(LENGTHY)) $(USUAL),$(QUICK))
MAJOR_TESTS ?= major/*.t
SECONDS_OF_LOAD ?= 10
STATEMENTS ?= 10000
MOMENTS ?= 5
FAULTS ?= 30
REPEATS ?= 20
STEP_SIGNAL ?= KILL
NEW_VERSION ?= 18
JOBS ?= 2

tools:
	$(MAKE) -C ../tools all

check: tools
	MTM_TEST_SECONDS=$(SECONDS_OF_LOAD) prove -j$(JOBS) $(if $(SLOTS),--exec '../tools/in-slot $(SLOTS)') $(PROVE_FLAGS) --timer $(TESTS)

loads:
	$(MAKE) check TESTS="$(LOADS)"

# With a node that misses the test, and replays it afterwards
AWAY = ddl/returning_node.t ddl/index_concurrently.t ddl/recreated_indexes.t ddl/maintenance.t commit/two_phase.t commit/prepared_locks.t
away:
	MTM_TEST_AWAY=$(or $(MTM_TEST_AWAY),down) $(MAKE) check TESTS="$(AWAY)"

AWAY_COMMANDS = long/access_rules.t long/cluster_restart.t long/standby_move.t long/standby_registered.t
away-commands:
	MTM_TEST_AWAY=down $(MAKE) at-length TESTS="$(AWAY_COMMANDS)"

long: WITH_LOADS = 1
long: tools
	MTM_TEST_LIMIT=0 $(MAKE) check SECONDS_OF_LOAD=60 TESTS="$(TESTS) long/advisory_failures.t long/serializable_load.t long/slow_recovery.t long/slow_triggers.t long/hanging_trigger.t long/random_clients.t long/random_merges.t long/pgbackrest.t long/rebuild_tablespaces.t long/restored_disks.t long/background_check.t long/late_verdict.t long/repair_interrupted.t long/concurrent_ddl.t long/table_locks.t long/tpcb.t long/slot_backlog.t long/slot_setting.t long/sole_writer.t long/find_or_create.t"

pictures: tools
	prove -v monitoring/status_page_browser.t

dashboard: tools
	../../scripts/install-packages.sh test
	MTM_TEST_LIMIT=0 prove $(PROVE_FLAGS) --timer long/dashboard.t

interrupted: tools
	MTM_TEST_LIMIT=0 MTM_TEST_MOMENTS=$(MOMENTS) MTM_TEST_STEPS=$(STEP_SIGNAL) prove -v --timer commands/every_command.t

statements: tools
	MTM_TEST_LIMIT=0 MTM_TEST_STATEMENTS=$(STATEMENTS) prove -v --timer ddl/random_statements.t

merges: tools
	for i in 1 2 3 4 5; do echo 2; echo 3; done | MTM_TEST_LIMIT=0 MTM_ROUNDS=20 MTM_CUT_OFF=120 \
		xargs -P$(JOBS) -I@ env MTM_NODES=@ prove --timer async/merge.t

large: tools
	prove $(PROVE_FLAGS) -v --timer long/large_transaction.t

limits: tools
	prove $(PROVE_FLAGS) --timer commit/key_limits.t long/limits.t long/many_relations.t long/large_workloads.t

backups: tools
	../../scripts/install-packages.sh test
	MTM_TEST_LIMIT=0 prove $(PROVE_FLAGS) --timer long/automatic_backups.t long/backup_guide.t long/backup_restore.t long/backup_restore_debian.t long/pgbackrest.t long/rebuild_tablespaces.t

administration: tools
	MTM_TEST_LIMIT=0 prove $(PROVE_FLAGS) --timer long/administration.t long/access_rules.t long/cluster_restart.t long/cluster_lifetime.t $(wildcard long/standby_*.t) long/migration_guide.t long/cdc_guide.t long/uninstall_guide.t long/subscriber_to_cluster.t long/silent_failures.t

unattended: tools
	MTM_TEST_LIMIT=0 MTM_TEST_REPEATS=$(REPEATS) prove $(PROVE_FLAGS) --timer long/node_run.t

jobs: tools
	../../scripts/install-packages.sh jobs
	MTM_TEST_LIMIT=0 prove $(PROVE_FLAGS) --timer long/preferred_writer.t long/pg_cron.t

logical-failures: tools
	../../scripts/install-packages.sh logical
	MTM_TEST_LIMIT=0 MTM_TEST_FAULTS=$(FAULTS) prove $(PROVE_FLAGS) -v --timer long/logical_failures.t

migrations: tools
	../../scripts/install-packages.sh migrations
	MTM_TEST_LIMIT=0 prove $(PROVE_FLAGS) -v --timer long/migrations.t

parallel: tools
	MTM_TEST_LIMIT=0 prove $(PROVE_FLAGS) -v --timer long/parallel_kills.t

injection-points: tools
	MTM_TEST_LIMIT=0 prove $(PROVE_FLAGS) --timer long/injection_points.t

major: tools
	pgbin=$$(../versions/provide.sh $(NEW_VERSION)) && \
		MTM_TEST_NEW_PGBIN=$$pgbin MTM_TEST_LIMIT=0 prove $(PROVE_FLAGS) --timer $(MAJOR_TESTS)

overload: tools
	MTM_TEST_LIMIT=0 prove $(PROVE_FLAGS) -v --timer long/overload.t

queue: tools
	MTM_TEST_LIMIT=0 prove $(PROVE_FLAGS) -v --timer long/lock_queue.t

comparisons: tools
	MTM_TEST_LIMIT=0 MTM_TEST_COMPARISONS=100 prove $(PROVE_FLAGS) -v --timer verify/rows_under_load.t verify/rows_disturbed.t \
		verify/objects.t long/planted_differences.t

# The waits of the rules E3 and E5 in core/order/README.md.  The mutant takes the place of its original in libmtmcore.a.
MUTANTS = $(abspath ../../build/lease-mutants)
lease-mutations: caught-stable-without-reports caught-no-wait-after-eviction

caught-%: tools
	mkdir -p $(MUTANTS)
	rm -f $(MUTANTS)/$*.so
	$(CC) -fPIC -r -DLEASE_MISTAKES -DMISTAKE='"$*"' -o $(MUTANTS)/$*.o ../../core/order/order_lease.c lease_mistake.c
	$(MAKE) -s -C ../../ext/multimaster shlib=$(MUTANTS)/$*.so LDFLAGS_SL=$(MUTANTS)/$*.o $(MUTANTS)/$*.so
	MTM_TEST_MUTANT=$(MUTANTS)/$*.so prove $(PROVE_FLAGS) -v --timer long/read_leases.t

# The TESTS with loads of a minute each, and without a time limit
at-length:
	MTM_TEST_LIMIT=0 $(MAKE) check SECONDS_OF_LOAD=60

# The files of this layer with a load of the default length
DEFAULT_LENGTH = load_seconds|search_seconds|MTM_TEST_SECONDS|->(start_)?load(_command)?\((?!.*\bseconds =>)
TIMED = $(shell grep -lP '$(DEFAULT_LENGTH)' $(ORDINARY))
ORDINARY = $(filter-out long/% major/%,$(sort $(wildcard */*.t)))
UNDER_LOAD = $(sort $(wildcard verify/*.t) $(LOADS))

# run-all.sh retries single files after a timeout.
timed:
	MTM_TEST_LIMIT=0 SECONDS_OF_LOAD=60 JOBS=$(JOBS) TESTS='$(TIMED)' ../run-all.sh t

random-runs:
	MTM_TEST_PARALLEL=random TESTS='$(UNDER_LOAD)' ../run-all.sh t

# For ../release.sh.  The whole layer also runs in a step of ../assert and of ../versions.
# A file in long/ is a step of its own, unless it needs the settings of a target.
WITH_TARGET = long/logical_failures.t long/overload.t long/node_run.t long/preferred_writer.t long/pg_cron.t long/migrations.t long/planted_differences.t
release-steps:
	@echo '-C ../.. check-relaxed # regress isolation faults' $$($(MAKE) -s folders)
	@echo 'timed #' $(addprefix t/,$(TIMED))
	@printf 'away MTM_TEST_AWAY=%s # $(addprefix t/,$(AWAY))\n' down paused
	@echo 'away-commands #' $(addprefix t/,$(AWAY_COMMANDS))
	@echo 'random-runs #' $(addprefix t/,$(UNDER_LOAD))
	@$(foreach file,$(filter-out $(WITH_TARGET),$(sort $(wildcard long/*.t))),echo 'at-length TESTS=$(file) # t/$(file)';)
	@$(foreach file,$(sort $(wildcard major/*.t)),echo 'major MAJOR_TESTS=$(file) # t/$(file)';)
	@printf '%s\n' 'overload # t/long/overload.t' 'unattended # t/long/node_run.t' 'jobs # t/long/preferred_writer.t t/long/pg_cron.t' \
		'logical-failures # t/long/logical_failures.t' 'migrations # t/long/migrations.t' 'comparisons # t/verify t/long/planted_differences.t' \
		'interrupted # t/commands/every_command.t' 'statements # t/ddl/random_statements.t' 'merges # t/async/merge.t' \
		'lease-mutations # t/long/read_leases.t'

# The folders of this layer, as paths for a release step
folders:
	@echo $(addprefix t/,$(sort $(patsubst %/,%,$(dir $(ORDINARY)))))

clean:
	rm -rf log

.PHONY: tools check loads away away-commands long interrupted statements merges large limits backups administration unattended jobs logical-failures migrations parallel injection-points major overload queue comparisons lease-mutations pictures dashboard at-length timed random-runs folders release-steps clean
