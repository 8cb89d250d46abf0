# Other versions of PostgreSQL than this system's, each in a chroot.  Needs root.
#
#	make check
#	make check VERSIONS=18 TESTS=commit/replication.t
#	make remove				the chroots
VERSIONS ?=

check:
	./run.sh $(VERSIONS)

remove:
	rm -rf "$${MTM_VERSIONS_DIR:-/var/tmp/multimaster-versions}"

.PHONY: check remove
