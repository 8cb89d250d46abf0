# Third-party libraries on a stock server and on a cluster.  README.md describes the variables.

option = $(if $(2),--$(1) $(2))

check:
	../../scripts/install-packages.sh apps
	command -v npm >/dev/null || ../../scripts/install-packages.sh npm
	../differential/with-release '$(or $(RELEASE),present)' ./main.py $(strip $(call option,apps,$(APPS)) \
		$(call option,targets,$(TARGETS)) $(call option,kinds,$(KINDS)))

clean:
	rm -rf log

.PHONY: check clean
