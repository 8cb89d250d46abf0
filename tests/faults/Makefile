# The programs and libraries that inject faults, and two measurements.  Those need root, the
# command mtm built and the extension installed.
#
#	make failover		how long a cluster stands still when a node goes
#	make distance		how many round trips a commit takes
CC ?= cc
CFLAGS ?= -O2 -g
WARNINGS = -Wall -Wextra -Werror
RUNS ?= 10
PG_CONFIG ?= pg_config
PROGRAMS = linkproxy mtm_fault_shim.so mtm_backend_faults.so mtm_steps.so

all: $(PROGRAMS)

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

failover distance: all
	$(MAKE) -C ../tools all
	perl $@.pl $(if $(filter failover,$@),$(RUNS))

clean:
	rm -rf $(PROGRAMS) log

.PHONY: all failover distance clean
