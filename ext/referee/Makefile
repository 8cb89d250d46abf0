# referee: the voter without data of a cluster of two nodes.  The consensus worker
# is that of multimaster: its sources are compiled again here, with no_database.c
# in the place of node_database.c.
MODULE_big = referee
EXTENSION = referee
DATA = sql/referee--1.0.sql sql/referee--1.0--1.1.sql
PGFILEDESC = "referee - voter without data for multimaster"

MULTIMASTER = ../multimaster/src
CORE = ../../core

SHARED = admin/check_peer admin/leave \
	util/libraries util/release util/row util/server_stop util/shared_area \
	node/copied node/epoch node/link_cause node/members node/node_file node/position node/ring node/settings node/shared node/unstarted \
	peer/host_list peer/node_session peer/own_addresses peer/peer_address peer/peer_connect peer/remote \
	log/log_format log/log_io log/log_raft_ops log/log_read log/log_recover log/log_segment log/log_store log/log_syncer log/log_tail log/log_vote \
	consensus/anchor consensus/clock consensus/deferred consensus/deputy consensus/disk consensus/handover consensus/links consensus/membership consensus/node_state \
	consensus/peer_backend consensus/progress consensus/publish consensus/received consensus/renewal consensus/retention \
	consensus/stranger consensus/stream consensus/worker
OWN = $(basename $(notdir $(wildcard src/*.c)))
OBJS = $(OWN:%=src/%.o) $(SHARED:%=build/%.o)
EXTRA_CLEAN = build

PG_CPPFLAGS = -I$(libpq_srcdir) -Wno-declaration-after-statement -include $(MULTIMASTER)/compat/minor.h
SHLIB_LINK_INTERNAL = $(libpq)
# a server may have both libraries in one process: each uses its own functions
SHLIB_LINK = $(CORE)/libmtmcore.a -Wl,-Bsymbolic
ALL_HEADERS = $(wildcard src/*.h $(MULTIMASTER)/*.h $(MULTIMASTER)/*/*.h $(CORE)/*/*.h)

PG_CONFIG ?= pg_config
override with_llvm = no
PGXS := $(shell $(PG_CONFIG) --pgxs)
include $(PGXS)

all: link-check

# The sources above must not come to need what only a node has
link-check: referee.so
	@missing=$$(nm -D --undefined-only referee.so | sed -n 's/.* U \(mtm_.*\)/\1/p'); \
	if [ -n "$$missing" ]; then \
		echo "referee.so lacks: $$missing"; \
		echo "What the consensus worker needs of a database goes through consensus/database.h."; \
		exit 1; \
	fi

$(OBJS): $(ALL_HEADERS)
referee.so: $(CORE)/libmtmcore.a

build/%.o: $(MULTIMASTER)/%.c
	@mkdir -p $(@D)
	$(CC) $(CFLAGS) $(CPPFLAGS) -c -o $@ $<

$(CORE)/libmtmcore.a: $(wildcard $(CORE)/*/*.c $(CORE)/*/*.h)
	$(MAKE) -C $(CORE)

.PHONY: link-check
