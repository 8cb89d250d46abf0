# Tools of the tests: histcheck (judges list-append histories), mtmload (load,
# end-state comparison), mtmiso (isolation specs over several nodes), at_step.so
# (interrupts a program before a certain step) and bare_commit (times messages and flushes).
#
# Needs libjansson-dev and libpq-dev.
CC ?= cc
CFLAGS ?= -O2 -g
PG_CONFIG ?= pg_config
TOOL_CFLAGS = -std=c2x -D_GNU_SOURCE -pthread -Wall -Wextra -Werror -Wmissing-prototypes \
	-Wpointer-arith -Wshadow -Wno-unused-parameter
PQ_CFLAGS = -I$(shell $(PG_CONFIG) --includedir)
PQ_LIBS = -L$(shell $(PG_CONFIG) --libdir) -lpq
PROGRAMS = histcheck mtmload mtmiso at_step.so bare_commit

HISTCHECK = histcheck.o history.o check_items.o check_graph.o util.o
MTMLOAD = load.o client.o clear.o nodes.o verify.o util.o $(patsubst %.c,%.o,$(wildcard work_*.c))
MTMISO = mtmiso.o spec.o util.o

all: $(PROGRAMS)

histcheck: $(HISTCHECK)
	$(CC) $(CFLAGS) $(LDFLAGS) -o $@ $(HISTCHECK) -ljansson

mtmload: $(MTMLOAD)
	$(CC) $(CFLAGS) $(LDFLAGS) -pthread -o $@ $(MTMLOAD) $(PQ_LIBS) -ljansson -lm

mtmiso: $(MTMISO)
	$(CC) $(CFLAGS) $(LDFLAGS) -o $@ $(MTMISO) $(PQ_LIBS)

bare_commit: bare_commit.o util.o
	$(CC) $(CFLAGS) $(LDFLAGS) -o $@ $^

at_step.so: at_step.c
	$(CC) $(CFLAGS) $(TOOL_CFLAGS) $(PQ_CFLAGS) $(LDFLAGS) -shared -fPIC -o $@ $< -ldl

%.o: %.c
	$(CC) $(CFLAGS) $(TOOL_CFLAGS) $(PQ_CFLAGS) $(EXTRA_CFLAGS) -MMD -MP -c -o $@ $<

-include $(wildcard *.d)

clean:
	rm -f $(PROGRAMS) *.o *.d

.PHONY: all clean
