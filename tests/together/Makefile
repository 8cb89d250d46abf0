# All features at once, under faults.  README.md describes the variables.

option = $(if $(2),--$(1) '$(2)')

check:
	prove $(PROVE_FLAGS) --timer --verbose --exec '' $(or $(TESTS),./short.t)

selftest:
	prove $(PROVE_FLAGS) --timer --verbose --exec '../differential/with-release present' ./selftest.py

together:
	../differential/with-release present ./main.py $(strip $(call option,seed,$(SEED)) $(call option,seeds,$(SEEDS)) \
		$(call option,duration,$(DURATION)) $(call option,patience,$(PATIENCE)) $(call option,topology,$(TOPOLOGY)) \
		$(call option,faults,$(FAULTS)) $(call option,without,$(WITHOUT)) $(call option,set,$(SET)) \
		$(if $(KEEP),--keep))

clean:
	rm -rf log

# For ../release.sh
release-steps:
	@printf '%s\n' selftest 'together TOPOLOGY=stock SEED=1 DURATION=30' 'together SEED=1 SEEDS=4' \
		'-C ../.. together SEED=5 SEEDS=2 ASSERT=1 # together assert'

.PHONY: release-steps check selftest together clean
