# base/crc32c.c uses PostgreSQL's CRC-32C.  The extensions find it in the server;
# programs that link the core need PGPORT_LIBS.
PG_CONFIG ?= pg_config
PGPORT_CFLAGS := -D_GNU_SOURCE -isystem $(shell $(PG_CONFIG) --includedir-server)
PGPORT_LIBS := -L$(shell $(PG_CONFIG) --pkglibdir) -L$(shell $(PG_CONFIG) --libdir) -lpgport
