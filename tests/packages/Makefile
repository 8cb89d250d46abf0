# The Debian packages.  "check" compares their lists of files with "make install";
# "use" builds them, and uses them on a new Debian in a chroot, as root.
#
#	make use VERSIONS=17
#	make remove				the chroots
VERSIONS ?=

check:
	prove $(PROVE_FLAGS) --timer *.t

use:
	./run.sh $(VERSIONS)

remove:
	rm -rf "$${MTM_VERSIONS_DIR:-/var/tmp/multimaster-versions}"

# For ../release.sh
release-steps:
	@echo '-C ../.. check-packages'

.PHONY: release-steps check use remove
