# The command mtm.  "make install" puts it where the shell finds it; set
# prefix, bindir or DESTDIR for another place.
CC ?= cc
CFLAGS ?= -O2 -g
PG_CONFIG ?= pg_config
prefix ?= /usr/local
bindir ?= $(prefix)/bin
pkgdatadir ?= $(prefix)/share/multimaster
mandir ?= $(prefix)/share/man
bashcompletiondir ?= $(prefix)/share/bash-completion/completions
zshcompletiondir ?= $(prefix)/share/zsh/site-functions

CLI_CFLAGS = -std=gnu2x -D_GNU_SOURCE -Wall -Wextra -Wmissing-prototypes -Wpointer-arith -Wshadow \
	-I$(shell $(PG_CONFIG) --includedir)
LIBS = -L$(shell $(PG_CONFIG) --libdir) -lpq -lssl -lcrypto -ljansson
SRCS := $(sort $(wildcard *.c */*.c))
# Sources that are shared with the extension
SHARED = $(addprefix ../ext/multimaster/src/,admin/functions/page_digests base/peer/host_list) ../core/base/quorum
vpath %.c $(dir $(SHARED))
OBJS := $(SRCS:.c=.o) $(notdir $(SHARED:=.o))
MONITORING = $(wildcard ../packaging/monitoring/*.yml ../packaging/monitoring/*.json)

all: mtm

mtm: $(OBJS)
	$(CC) $(CFLAGS) $(LDFLAGS) -o $@ $(OBJS) $(LIBS)

%.o: %.c Makefile
	$(CC) $(CFLAGS) $(CLI_CFLAGS) $(COPT) $(EXTRA_CFLAGS) -MMD -MP -c -o $@ $<

# PostgreSQL provides its checksum algorithm as a header, for programs like this
standby/page_checksums.o: CLI_CFLAGS += -isystem $(shell $(PG_CONFIG) --includedir-server) -ftree-vectorize

-include $(OBJS:.o=.d)

install: all
	install -d $(DESTDIR)$(bindir) $(DESTDIR)$(mandir)/man1 $(DESTDIR)$(bashcompletiondir) $(DESTDIR)$(zshcompletiondir)
	install -m 755 mtm $(DESTDIR)$(bindir)/mtm
	./mtm help --man > $(DESTDIR)$(mandir)/man1/mtm.1
	./mtm help --list | while read -r command; do \
		./mtm help --man $$command > "$(DESTDIR)$(mandir)/man1/mtm-$$(echo $$command | tr ' ' '-').1" || exit 1; \
	done
	./mtm completion bash > $(DESTDIR)$(bashcompletiondir)/mtm
	./mtm completion zsh > $(DESTDIR)$(zshcompletiondir)/_mtm
	install -d $(DESTDIR)$(pkgdatadir)
	install -m 644 $(MONITORING) $(DESTDIR)$(pkgdatadir)

uninstall:
	rm -f $(addprefix $(DESTDIR)$(pkgdatadir)/,$(notdir $(MONITORING)))
	rm -f $(DESTDIR)$(bindir)/mtm $(DESTDIR)$(mandir)/man1/mtm.1 $(DESTDIR)$(mandir)/man1/mtm-*.1
	rm -f $(DESTDIR)$(bashcompletiondir)/mtm $(DESTDIR)$(zshcompletiondir)/_mtm

clean:
	rm -f mtm *.[od] */*.[od]

.PHONY: all install uninstall clean
