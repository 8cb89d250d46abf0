# Change capture and migration tools on a stock server and on a cluster.  README.md describes the variables.

option = $(if $(2),--$(1) $(2))

check:
	../../scripts/install-packages.sh cdc
	../differential/with-release '$(or $(RELEASE),present)' ./main.py $(strip $(call option,tools,$(TOOLS)) \
		$(call option,targets,$(TARGETS)) $(call option,role,$(ROLE)))

clean:
	rm -rf log

.PHONY: check clean
