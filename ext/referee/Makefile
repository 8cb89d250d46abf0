# referee: the voter without data of a cluster of two nodes.  The consensus worker
# is that of multimaster: its sources are compiled again here, with no_database.c
# in the place of node_database.c.
MODULE_big = referee
EXTENSION = referee
DATA = sql/referee--1.0.sql sql/referee--1.0--1.1.sql
PGFILEDESC = "referee - voter without data for multimaster"

MULTIMASTER = ../multimaster/src
CORE = ../../core

SHARED = $(addprefix admin/functions/,check_peer leave) \
	$(addprefix base/util/,libraries release row server_stop shared_area waits) \
	$(addprefix base/node/,cause copied databases epoch link_cause members node_file position ring settings shared unstarted) \
	$(addprefix base/peer/,host_list member_role node_session own_addresses peer_address peer_connect remote) \
	$(addprefix consensus/raft_log/,log_format log_io log_raft_ops log_read log_recover log_segment log_store log_syncer \
		log_tail log_vote) \
	$(addprefix consensus/worker/,anchor clock deferred disk duplicate handover links membership node_state peer_backend \
		progress publish received renewal retention salvage status stranger stream worker)
OWN = $(basename $(notdir $(wildcard src/*.c)))
OBJS = $(OWN:%=src/%.o) $(SHARED:%=build/%.o)
EXTRA_CLEAN = build $(OWN:%=src/%.d)

PG_CPPFLAGS = -MMD -MP -I$(MULTIMASTER) -I../.. -I$(libpq_srcdir) -Wno-declaration-after-statement -include $(MULTIMASTER)/base/compat/minor.h
PG_CFLAGS = -std=gnu2x
SHLIB_LINK_INTERNAL = $(libpq)
# a server may have both libraries in one process: each uses its own functions
SHLIB_LINK = $(CORE)/libmtmcore.a -Wl,-Bsymbolic -pthread -lrt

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
		echo "What the consensus worker needs of a database goes through consensus/worker/database.h."; \
		exit 1; \
	fi

-include $(OBJS:.o=.d)

referee.so: $(CORE)/libmtmcore.a

build/%.o: $(MULTIMASTER)/%.c
	@mkdir -p $(@D)
	$(CC) $(CFLAGS) $(CPPFLAGS) -c -o $@ $<

$(CORE)/libmtmcore.a: $(wildcard $(CORE)/*/*.c $(CORE)/*/*.h)
	$(MAKE) -C $(CORE)

.PHONY: link-check
