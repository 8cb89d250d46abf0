# Bugs that a linter finds in new files.  Needs clang-tidy, shellcheck and the history.
include ../part.mk

# These run clang-tidy, which takes many minutes with a cold cache.  The quick part lints only
# the files that are not committed.
SLOW = finds.t new_files.t
ALL = $(sort $(wildcard *.t))
CHANGED = $(shell cd ../.. && git diff --name-only --diff-filter=d HEAD && git ls-files --others --exclude-standard)

check:
	prove $(PROVE_FLAGS) --timer $(call part,$(ALL),$(filter-out $(SLOW),$(ALL)))
ifeq ($(PART),quick)
	$(if $(CHANGED),../../scripts/lint.sh $(CHANGED) || [ $$? = 2 ])
endif

.PHONY: check
