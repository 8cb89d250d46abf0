# multimaster: synchronous multi-master replication for PostgreSQL
MODULE_big = multimaster
EXTENSION = multimaster
DATA = $(sort $(wildcard sql/multimaster--*.sql))
PGFILEDESC = "multimaster - synchronous multi-master replication"

SRCS = $(sort $(wildcard src/*.c src/*/*/*.c))
OBJS = $(SRCS:.c=.o)

CORE = ../../core
# Includes are written from the source root: "base/node/node.h", "core/wire/wire.h"
PG_CPPFLAGS = -MMD -MP -Isrc -I../.. -I$(libpq_srcdir) -Wno-declaration-after-statement -include src/base/compat/minor.h
# Each commit passes dozens of our functions.  They call each other directly, not through the
# dynamic linker's table; PostgreSQL sees to that only from 16 on.
PG_CFLAGS = -std=gnu2x -fno-semantic-interposition -fno-plt
SHLIB_LINK_INTERNAL = $(libpq)
SHLIB_LINK = -Wl,-Bsymbolic-functions $(CORE)/libmtmcore.a -lcrypto -llz4 -lmicrohttpd -pthread -ldl -lrt
EXTRA_CLEAN = $(OBJS:.o=.d)

PG_CONFIG ?= pg_config
# the library is called through hooks, never inlined by the JIT
override with_llvm = no
PGXS := $(shell $(PG_CONFIG) --pgxs)
include $(PGXS)

-include $(OBJS:.o=.d)

multimaster.so: $(CORE)/libmtmcore.a

$(CORE)/libmtmcore.a: $(wildcard $(CORE)/*/*.c $(CORE)/*/*.h)
	$(MAKE) -C $(CORE)
