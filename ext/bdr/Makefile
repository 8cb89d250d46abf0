# bdr: the functions and views of BDR, over an asynchronous cluster of multimaster
MODULE_big = bdr
EXTENSION = bdr
DATA = $(sort $(wildcard sql/bdr--*.sql))
PGFILEDESC = "bdr - BDR's functions for multimaster"
OBJS = src/init.o

PG_CPPFLAGS = -Wno-declaration-after-statement
PG_CFLAGS = -std=gnu2x
PG_CONFIG ?= pg_config
override with_llvm = no
PGXS := $(shell $(PG_CONFIG) --pgxs)
include $(PGXS)
