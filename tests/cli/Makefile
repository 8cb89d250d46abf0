# Tests of the command mtm alone.  They need the extension installed and the
# ports 7610 to 7625 free.
PROVE ?= prove
include ../part.mk

# "make check" at the top leaves out those that stop and start servers.
SLOW = 05_connect.t 06_sandbox.t 07_dead_servers.t 08_edited_files.t 09_configuration_elsewhere.t
ALL = $(sort $(wildcard *.t))

check:
	$(MAKE) -C ../../cli
	$(PROVE) -I . --timer $(call part,$(ALL),$(filter-out $(SLOW),$(ALL)))

.PHONY: check
