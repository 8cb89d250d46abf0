# Unit tests of the pure core, the log store, the plan of groups and page digests.  Each
# test_*.c is a cmocka program that prints TAP; ../run builds and runs them.
CC ?= cc
CFLAGS ?= -O1 -g
TEST_CFLAGS = -std=c2x -D_GNU_SOURCE -Wall -Wextra -Wno-unused-parameter -MMD -MP \
	-fsanitize=address,undefined -fno-sanitize-recover=undefined -fno-omit-frame-pointer
TOP = ../..
OBJ = $(TOP)/build/unit
include $(TOP)/core/pgport.mk
INCLUDES = -I$(TOP) -I$(TOP)/core -I$(TOP)/ext/multimaster/src $(PGPORT_CFLAGS)
LIB_SRCS := $(sort $(wildcard $(TOP)/core/*/*.c \
	$(addprefix $(TOP)/ext/multimaster/src/consensus/raft_log/,log_*.c)))
LIB_OBJS := $(patsubst $(TOP)/%.c,$(OBJ)/%.o,$(LIB_SRCS))
TESTS := $(patsubst %.c,%,$(sort $(wildcard test_*.c)))

all: $(TESTS)

# Everything is compiled with the sanitizers, hence not taken from libmtmcore.a
$(OBJ)/%.o: $(TOP)/%.c
	@mkdir -p $(@D)
	$(CC) $(CFLAGS) $(TEST_CFLAGS) $(INCLUDES) -c -o $@ $<

$(OBJ)/%.o: %.c
	@mkdir -p $(@D)
	$(CC) $(CFLAGS) $(TEST_CFLAGS) $(INCLUDES) -c -o $@ $<

$(OBJ)/libtested.a: $(LIB_OBJS)
	rm -f $@
	$(AR) rcs $@ $^

test_%: $(OBJ)/test_%.o $(OBJ)/libtested.a
	$(CC) $(CFLAGS) $(TEST_CFLAGS) -o $@ $(filter-out %.a,$^) $(OBJ)/libtested.a $(TEST_LDFLAGS) $(PGPORT_LIBS) -lcmocka

# These count the basic blocks that the core executes (steps.h)
$(OBJ)/counted/%.o: $(TOP)/%.c
	@mkdir -p $(@D)
	$(CC) -O0 -g -std=c2x -D_GNU_SOURCE -MMD -MP -fsanitize-coverage=trace-pc $(INCLUDES) -c -o $@ $<

$(filter test_scaling%,$(TESTS)): \
	$(patsubst $(TOP)/%.c,$(OBJ)/counted/%.o,$(wildcard $(patsubst %,$(TOP)/core/%/*.c,certify lock order raft serial)))

# What single tests need on top
test_certify: TEST_LDFLAGS = -Wl,--wrap=malloc,--wrap=calloc
test_wire test_formats: $(OBJ)/tests/fuzz/wire_samples.o
test_log_crash: $(OBJ)/log_disk_model.o
test_group_plan: $(OBJ)/ext/multimaster/src/consensus/commit_order/group_plan.o
test_page_digests: $(OBJ)/ext/multimaster/src/admin/functions/page_digests.o
test_page_digests: TEST_LDFLAGS = -lcrypto

clean:
	rm -rf $(OBJ)
	rm -f $(TESTS)

-include $(wildcard $(addprefix $(OBJ)/,*.d */*.d */*/*.d */*/*/*.d */*/*/*/*.d */*/*/*/*/*.d))

.PHONY: all clean
.SECONDARY:
