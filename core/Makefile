# The pure core: no server, no I/O, no clock.  Builds libmtmcore.a, which
# the extension, the unit tests and the simulator link.
CC ?= cc
CFLAGS ?= -O2 -g
CORE_CFLAGS = -std=c2x -fPIC -fvisibility=hidden -Wall -Wextra -Wmissing-prototypes \
	-Wpointer-arith -Wshadow -Wno-unused-parameter
SRCS := $(sort $(wildcard */*.c))
OBJS := $(SRCS:.c=.o)

include pgport.mk

all: libmtmcore.a

libmtmcore.a: $(OBJS)
	rm -f $@
	$(AR) rcs $@ $(OBJS)

base/crc32c.o: CORE_CFLAGS += $(PGPORT_CFLAGS)

%.o: %.c Makefile
	$(CC) $(CFLAGS) $(CORE_CFLAGS) $(COPT) $(EXTRA_CFLAGS) -MMD -MP -c -o $@ $<

-include $(OBJS:.o=.d)

clean:
	rm -f $(OBJS) $(OBJS:.o=.d) libmtmcore.a

.PHONY: all clean
