# Checks the examples of all pages on a standard cluster.  Follows the pages on standbys, TLS, proxies
# and the asynchronous mode from end to end, with real servers on the loopback.
# Needs the command mtm built.
TESTS ?= $(sort $(wildcard *.t))

check:
	$(MAKE) -C ../tools all
	prove -I . -I ../t $(PROVE_FLAGS) --timer $(TESTS)

.PHONY: check
