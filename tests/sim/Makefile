# Simulators of the pure core.  Every sim_X.c (no further underscore) is a
# program; sim_X_*.c are its other parts, sim_lib_*.c are shared by all.
#
#	make sim_raft				build one
#	make mutations SEEDS_MUT=n	build core/raft with one rule broken at a time;
#								each mutant must be caught within n seeds; and
#								the same for what the others can break themselves
#	make model-mutations		the same for the two models that contain no product code
CC ?= cc
CFLAGS ?= -O2 -g
SIM_CFLAGS = -std=c2x -D_GNU_SOURCE -Wall -Wextra -Wno-unused-parameter
SEEDS_MUT ?= 2000
SEEDS_MODEL_MUT ?= 200
CORE = ../../core
include $(CORE)/pgport.mk
OBJ = ../../build/sim
COMPILE = $(CC) $(CFLAGS) $(SIM_CFLAGS) $(SIM_DEFINES) -I$(CORE) $(PGPORT_CFLAGS) -MMD -MP
CORE_OBJS := $(patsubst $(CORE)/%.c,$(OBJ)/core/%.o,$(sort $(wildcard $(CORE)/*/*.c)))
LIB_OBJS := $(patsubst %.c,$(OBJ)/%.o,$(sort $(wildcard sim_lib_*.c)))
PARTS := $(wildcard sim_*_*.c)
SIMS := $(patsubst %.c,%,$(sort $(filter-out $(PARTS),$(wildcard sim_*.c))))
MODEL_MUTATIONS = ack-early no-identity-key no-unique-key no-share-key no-update-key late-update-seen \
	lock-not-applied no-lock-key out-of-order old-term no-barrier settled-too-soon same-epoch
MERGE_MUTATIONS = life-not-sent life-not-looked-at first-insert-stays update-outlives-delete last-to-arrive-wins \
	truncate-not-remembered birth-forgotten one-number equal-versions truncate-takes-newer unique-by-version unique-stays-home \
	clock-not-moved delta-lost no-foreign-keys horizon-of-one own-changes-only applied-twice horizon-too-soon \
	foreign-keys-one-way horizon-forgotten clock-goes-back copied-before-known parted-without-exchange \
	journal-cut-early forgotten-first
RESOLVE_MUTATIONS = no-records no-moves no-displaced nothing-seen all-seen repair-each-change repair-stays-home \
	repair-not-logged not-declared survivor-not-sent
JOURNAL_MUTATIONS = snapshot-first no-flush entered-late promise-to-clock cleared-early clock-below-promise
AGREE_MUTATIONS = stored-last-at-home no-refusal told-forgotten origin-passes-on open-after-start majority \
	always-given-up removal-not-awaited removed-count-as-stored rows-not-delivered placed-late
RESTORE_MUTATIONS = report-unflushed end-too-late no-gossip no-self-check promises-kept always-adopt never-adopt
COLUMNS_MUTATIONS = no-groups cell-outlives-row replaced-not-sent floor-lost base-counted truncate-keeps-shares \
	truncated-joins
SERIAL_MUTATIONS = no-reads found-rows-only no-old-mark late-snapshot snapshot-in-run own-run-after-restart no-local-check
LOCK_MUTATIONS := $(sort $(shell sed -n 's/.*lock_mistake."\([a-z-]*\)".*/\1/p' $(CORE)/lock/*.c $(CORE)/order/order_lock.c sim_lock*.c))
LEASE_MUTATIONS := $(sort $(shell sed -n 's/.*lease_mistake."\([a-z-]*\)".*/\1/p' $(CORE)/order/order_lease.c sim_lease.c))
MUTANTS := $(sort $(shell sed -n 's/^\#if[n]*def \(MUTATE_[A-Z_]*\).*/\1/p' $(CORE)/raft/*.c))

all: $(SIMS)

$(OBJ)/core/%.o: $(CORE)/%.c
	@mkdir -p $(@D)
	$(COMPILE) -c -o $@ $<

$(OBJ)/%.o: %.c
	@mkdir -p $(@D)
	$(COMPILE) -c -o $@ $<

$(OBJ)/libcore.a: $(CORE_OBJS)
	rm -f $@
	$(AR) rcs $@ $^

.SECONDEXPANSION:
$(SIMS): %: $(OBJ)/%.o $$(addprefix $(OBJ)/,$$(addsuffix .o,$$(basename $$(wildcard $$*_*.c)))) $(LIB_OBJS) $(OBJ)/libcore.a
	$(CC) $(CFLAGS) -o $@ $(filter %.o,$^) $(OBJ)/libcore.a $(PGPORT_LIBS) -lm

# This one can break rules of the merge: it has a merge.o of its own
sim_merge: $(OBJ)/mistakes/merge.o
$(OBJ)/sim_merge.o: SIM_DEFINES = -DMERGE_MISTAKES
$(OBJ)/mistakes/merge.o: $(CORE)/merge/merge.c
	@mkdir -p $(@D)
	$(COMPILE) -DMERGE_MISTAKES -c -o $@ $<

# The same for the rules of the lock manager
sim_lock: $(patsubst $(CORE)/lock/%.c,$(OBJ)/mistakes/%.o,$(wildcard $(CORE)/lock/*.c))
$(OBJ)/mistakes/lock_%.o: $(CORE)/lock/lock_%.c
	@mkdir -p $(@D)
	$(COMPILE) -DLOCK_MISTAKES -c -o $@ $<
sim_lock: $(OBJ)/mistakes/order_lock.o
$(OBJ)/mistakes/order_lock.o: $(CORE)/order/order_lock.c
	@mkdir -p $(@D)
	$(COMPILE) -DLOCK_MISTAKES -c -o $@ $<
# Some of them show in only one of a few hundred seeds.  The search ends at the first.
caught-lock-%: SEEDS_MODEL_MUT = 1000

# ... and of leased reads
sim_lease: $(OBJ)/mistakes/order_lease.o
$(OBJ)/mistakes/order_lease.o: $(CORE)/order/order_lease.c
	@mkdir -p $(@D)
	$(COMPILE) -DLEASE_MISTAKES -c -o $@ $<
caught-lease-%: SEEDS_MODEL_MUT = 1000

model-mutations: $(addprefix caught-journal-,$(JOURNAL_MUTATIONS)) $(addprefix caught-agree-,$(AGREE_MUTATIONS))

mutations: $(addprefix caught-,$(MUTANTS)) $(addprefix caught-model-,$(MODEL_MUTATIONS)) \
	$(addprefix caught-resolve-,$(RESOLVE_MUTATIONS)) \
	$(addprefix caught-merge-,$(MERGE_MUTATIONS)) $(addprefix caught-restore-,$(RESTORE_MUTATIONS)) \
	$(addprefix caught-columns-,$(COLUMNS_MUTATIONS)) $(addprefix caught-lock-,$(LOCK_MUTATIONS)) \
	$(addprefix caught-serial-,$(SERIAL_MUTATIONS)) $(addprefix caught-lease-,$(LEASE_MUTATIONS))

# A mutant must be seen by the fixed scripts or by the seeds
caught-MUTATE_%: sim_raft-MUTATE_%
	@script=$$(./$< --scripts 2>/dev/null | sed -n 's/.*script \([a-z0-9_]*\) failed.*/\1/p' | head -1); \
	seed=$$([ -n "$$script" ] || ./$< --no-scripts --seeds $(SEEDS_MUT) 2>/dev/null | sed -n 's/sim_raft: \(seed [0-9]*\) failed/\1/p'); \
	echo "MUTATE_$*: $${script:+script $$script}$$seed"; \
	[ -n "$$script$$seed" ] || { echo "MUTATE_$*: NOT CAUGHT"; exit 1; }

# The same program breaks a rule when told to; it prints the seed that showed it
define caught
caught-$(1)-%: sim_$(1)
	@! out=$$$$(./$$< --seeds $$(SEEDS_MODEL_MUT) --mutate $$* 2>/dev/null) && [ -n "$$$$out" ] || \
		{ echo "MUTATE_$$*: NOT CAUGHT within $$(SEEDS_MODEL_MUT) seeds"; exit 1; }; \
	echo "MUTATE_$$*: caught: $$$$out"
endef
$(foreach sim,model merge resolve journal agree restore columns lock serial lease,$(eval $(call caught,$(sim))))

# The rules are all in core/raft.  Only the file with the broken one is compiled again, and
# takes the place of its original in libcore.a.
define mutant
sim_raft-$(1): $(patsubst $(CORE)/raft/%.c,$(OBJ)/$(1)/%.o,$(shell grep -lw $(1) $(CORE)/raft/*.c))
$(OBJ)/$(1)/%.o: $(CORE)/raft/%.c
	@mkdir -p $$(@D)
	$$(COMPILE) -D$(1) -c -o $$@ $$<
endef
$(foreach name,$(MUTANTS),$(eval $(call mutant,$(name))))

sim_raft-%: $(patsubst %.c,$(OBJ)/%.o,$(wildcard sim_raft*.c)) $(LIB_OBJS) $(OBJ)/libcore.a
	$(CC) $(CFLAGS) -o $@ $(filter %.o,$^) $(OBJ)/libcore.a $(PGPORT_LIBS) -lm

clean:
	rm -f $(SIMS) $(wildcard sim_raft-*)
	rm -rf $(OBJ)

-include $(wildcard $(OBJ)/*.d $(OBJ)/*/*.d $(OBJ)/core/*/*.d)

.PHONY: all mutations model-mutations clean
.SECONDARY:
