# For layers that "make check" runs in part.  tests/run-all.sh sets PART to "quick" or "rest";
# the two parts together are all tests, each once.
#
#	$(call part,ALL,QUICK)		the words of ALL that belong to PART, or all of them
part = $(if $(filter quick,$(PART)),$(filter $(2),$(1)),$(if $(filter rest,$(PART)),$(filter-out $(2),$(1)),$(1)))
