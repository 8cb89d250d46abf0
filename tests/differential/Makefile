# The differential tester.  README.md describes the variables.

option = $(if $(2),--$(1) '$(2)')

# Fixed seeds and no races, so that a failure points at a change in the product
check:
	prove --timer --exec './with-release present' ./selftest.py
	./with-release present ./main.py --first 2 --seeds 4 --quick --without concurrency --shrink 0
	./with-release present ./main.py --mode async --first 15 --seeds 1 --quick --shrink 0
	prove --timer --verbose --exec './with-release present ./locks.py --no-errors --returning' ./locks.sql

# The table locks of the statements in locks.sql, and of generated DDL.  MODE is standard, strict, relaxed or async.
locks-short:
	./with-release present ./locks.py $(call option,mode,$(MODE)) $(if $(RETURNING),--returning) --no-errors locks.sql

locks:
	./with-release present ./locks.py $(strip $(call option,mode,$(MODE)) --seeds '$(or $(SEEDS),20)' \
		$(call option,first,$(FIRST)) $(if $(RETURNING),--returning))

differential:
	./with-release '$(or $(RELEASE),present)' ./main.py $(strip $(call option,mode,$(MODE)) \
		$(call option,seeds,$(SEEDS)) $(call option,first,$(FIRST)) $(call option,minutes,$(MINUTES)) \
		$(call option,without,$(WITHOUT)) $(call option,shrink,$(SHRINK)) $(call option,script,$(SCRIPT)) \
		$(if $(VERBOSE),--verbose))

clean:
	rm -rf log

# For ../release.sh
release-steps:
	@printf '%s\n' 'differential SEEDS=100' 'differential SEEDS=30 FIRST=101 MTM_TEST_CLUSTER=relaxed' 'differential SEEDS=100 MODE=async'
	@printf 'locks SEEDS=100 MODE=%s\n' standard relaxed async
	@echo 'locks SEEDS=10 RETURNING=1'
	@printf 'differential SEEDS=10 FIRST=201 MTM_TEST_AWAY=%s\n' down paused
	@echo 'check MTM_TEST_PARALLEL=single'

.PHONY: release-steps check locks-short locks differential clean
