# SQL on one node, its effect on all: pg_regress over a sandbox of three nodes.
# Needs the command mtm built and the extension installed.
#
#	make check
#	make check TESTS="types ddl"
#	make check-twins		in two copies of one template at once
#
# A failure leaves regression.diffs; results/ has what was printed.
TESTS ?=

check:
	./run.sh $(TESTS)

check-twins:
	./run.sh --twins $(TESTS)

clean:
	rm -rf results regression.diffs regression.out

# For ../release.sh: the same SQL in a home that is applied like any other database
release-steps:
	@echo check MTM_TEST_CLUSTER=relaxed MTM_TEST_DELEGATION=on

.PHONY: release-steps check check-twins clean
