# Fuzz targets: fuzz_wire (the decoders), fuzz_order (a member and its messages).
#
#	make all						with the sanitizers and any compiler, for ../run
#	make fuzz SECONDS=600			libFuzzer (clang), the decoders
#	make fuzz TARGET=fuzz_order		a member; new inputs go to build/fuzz/found_*
CC ?= cc
CLANG ?= clang
CFLAGS ?= -O1 -g
SECONDS ?= 60
TARGET ?= fuzz_wire
TOP = ../..
include $(TOP)/core/pgport.mk
OBJ = $(TOP)/build/fuzz
FUZZ_CFLAGS = -std=c2x -D_GNU_SOURCE -Wall -Wextra -Wno-unused-parameter -I$(TOP)/core \
	-fsanitize=address,undefined -fno-sanitize-recover=undefined -fno-omit-frame-pointer
SANITIZED = $(TOP)/build/unit/libtested.a
CORE_SRCS := $(sort $(wildcard $(TOP)/core/*/*.c))
CLANG_OBJS = $(patsubst $(TOP)/%.c,$(OBJ)/clang/%.o,$(CORE_SRCS) $(TOP)/tests/fuzz/wire_samples.c)
TARGETS := $(patsubst %.c,%,$(wildcard fuzz_*.c))

all: $(TARGETS)

$(TARGETS): %: $(OBJ)/%.o $(OBJ)/standalone.o $(OBJ)/wire_samples.o $(SANITIZED)
	$(CC) $(CFLAGS) $(FUZZ_CFLAGS) -o $@ $^ $(PGPORT_LIBS)

$(OBJ)/%.o: %.c
	@mkdir -p $(@D)
	$(CC) $(CFLAGS) $(FUZZ_CFLAGS) -MMD -MP -c -o $@ $<

# The unit tests compile the core with the same sanitizers
$(SANITIZED): FORCE
	$(MAKE) -C ../unit $@

FORCE:

# libFuzzer needs its own instrumentation in all of the code
$(addprefix $(OBJ)/,$(TARGETS)): $(OBJ)/%: $(OBJ)/clang/tests/fuzz/%.o $(CLANG_OBJS)
	$(CLANG) $(CFLAGS) $(FUZZ_CFLAGS) -fsanitize=fuzzer -o $@ $^ $(PGPORT_LIBS)

$(OBJ)/clang/%.o: $(TOP)/%.c
	@mkdir -p $(@D)
	$(CLANG) $(CFLAGS) $(FUZZ_CFLAGS) $(PGPORT_CFLAGS) -fsanitize=fuzzer-no-link -MMD -MP -c -o $@ $<

fuzz: $(OBJ)/$(TARGET)
	@mkdir -p $(OBJ)/found_$(TARGET)
	$(OBJ)/$(TARGET) -max_total_time=$(SECONDS) -max_len=16384 -artifact_prefix=$(OBJ)/ \
		$(OBJ)/found_$(TARGET) $(wildcard corpus/$(TARGET:fuzz_%=%))

clean:
	rm -f $(TARGETS) crash-input
	rm -rf $(OBJ)

-include $(wildcard $(OBJ)/*.d $(OBJ)/clang/*/*/*.d)

.PHONY: all fuzz clean FORCE
