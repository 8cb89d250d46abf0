# PostgreSQL's own regression, contrib and isolation suites through node 1 of a cluster.
# Needs the command mtm built and the extension installed.
TESTS ?=
export TESTS

check:
	./run.sh regress

asynchronous:
	MODE=eventual ./run.sh regress

isolation:
	./run.sh isolation

# contrib's modules and PL/pgSQL
contrib:
	./run.sh contrib

# the isolation suite with the sessions of a spec on three nodes
isolation-spread:
	./spread.sh

isolation-waits:
	./spread.sh waits

isolation-serializable:
	./spread.sh serializable

# the table locks of the regression suite's DDL on other nodes; MODE is strict, relaxed or async
locks:
	./locks.sh

SUITES = check asynchronous contrib isolation isolation-spread isolation-waits isolation-serializable

pgregress: $(SUITES)

clean:
	rm -rf ../../build/pgregress

# For ../release.sh
release-steps:
	@printf '%s\n' $(SUITES)
	@printf 'locks MODE=%s\n' strict relaxed async

.PHONY: release-steps $(SUITES) locks pgregress clean
