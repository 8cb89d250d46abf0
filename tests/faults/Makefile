# Faults: nodes in network namespaces, killed, stopped, cut off, with broken
# disks and wrong clocks.  Needs root, the command mtm built and the extension
# installed.
#
#	make check			the short form: every kind of fault once
#	make robust			of these, what other tests may run beside
#	make measured		and what they may not
#	make calls			every call in the extension fails once
#	make steps			nodes that write without asking each other are killed at every step
#	make soak MINUTES=30 [SEED=7] [ONLY=partition]
#	make consistency [ROUND=60] [SEED=7]	SERIALIZABLE and advisory locks under faults
#	make failover		how long a cluster stands still when a node goes
#	make distance		how many round trips a commit takes
CC ?= cc
CFLAGS ?= -O2 -g
WARNINGS = -Wall -Wextra -Werror
MINUTES ?= 10
SEED ?=
ONLY ?=
CALLS ?= 0
STEPS ?= 0
ROUND ?= 60
RUNS ?= 10
TESTS ?= $(sort $(wildcard *.t))
PG_CONFIG ?= pg_config
# They measure times, or take the processors from everybody
MEASURED = 020_starved.t 030_stalled_disk.t 031_stalled_mark.t 040_machine_stall.t
PROGRAMS = linkproxy mtm_fault_shim.so mtm_backend_faults.so mtm_steps.so

all: $(PROGRAMS)
	$(MAKE) -C ../tools all

linkproxy: linkproxy.c
	$(CC) $(CFLAGS) $(WARNINGS) -o $@ $<

mtm_fault_shim.so: shim.c
	$(CC) $(CFLAGS) $(WARNINGS) -fPIC -shared -o $@ $< -ldl

# Libraries for the server
mtm_backend_faults.so: backend.c
mtm_steps.so: steps.c
mtm_backend_faults.so mtm_steps.so:
	$(CC) $(CFLAGS) $(WARNINGS) -Wno-unused-parameter -Wno-sign-compare -D_GNU_SOURCE \
		-I$(shell $(PG_CONFIG) --includedir-server) -fPIC -shared -o $@ $<

check: all
	prove $(PROVE_FLAGS) --timer -v $(TESTS)

robust:
	$(MAKE) check TESTS="$(filter-out $(MEASURED),$(TESTS))"

measured:
	$(MAKE) check TESTS="$(MEASURED)"

calls: all
	MTM_TEST_LIMIT=0 MTM_FAULT_CALLS=$(CALLS) MTM_FAULT_ONLY='$(or $(ONLY),.)' prove $(PROVE_FLAGS) --timer -v 050_failing_calls.t

steps: all
	MTM_TEST_LIMIT=0 MTM_STEPS=$(STEPS) prove $(PROVE_FLAGS) --timer -v 060_killed_at_steps.t

soak: all
	perl soak.pl $(MINUTES) "$(SEED)" $(if $(ONLY),'$(ONLY)')

consistency: all
	MTM_TEST_LIMIT=0 perl consistency.pl $(ROUND) $(SEED)

failover: all
	perl failover.pl $(RUNS)

distance: all
	perl distance.pl

clean:
	rm -rf $(PROGRAMS) log

# For ../release.sh
release-steps:
	@printf '%s\n' calls steps consistency soak 'soak MINUTES=5 MTM_TEST_CLUSTER=relaxed'

.PHONY: release-steps all check robust measured calls steps soak consistency failover distance clean
