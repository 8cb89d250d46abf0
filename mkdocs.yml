# The manual as a site: "make site" builds it in build/site.  It works without a web server
# and loads nothing from other hosts.
site_name: multimaster manual
site_dir: build/site
use_directory_urls: false
strict: true

theme:
  name: null
  custom_dir: packaging/manual/theme
  static_templates: [search.html]

plugins: [search]
hooks: [packaging/manual/hooks.py]

markdown_extensions:
  - sane_lists

nav:
  - Contents: index.md
  - Evaluate:
      - tutorial.md
      - concepts.md
      - choosing.md
      - limits.md
      - guarantees.md
  - Set up:
      - install.md
      - databases.md
      - migrate.md
      - cdc.md
      - patroni.md
      - kubernetes.md
      - containers.md
      - security.md
      - tls.md
      - proxies.md
  - Develop:
      - applications.md
      - schema-migrations.md
      - differences.md
      - triggers.md
      - extensions.md
      - jobs.md
  - Operate:
      - monitoring.md
      - configuration.md
      - operations.md
      - members.md
      - backup.md
      - standby.md
      - tuning.md
      - verify.md
  - Maintain:
      - upgrade.md
      - major-upgrade.md
      - troubleshooting.md
      - uninstall.md
  - Other kinds of cluster:
      - relaxed.md
      - asynchronous.md
  - "Reference: interfaces":
      - reference/settings.md
      - reference/functions.md
      - Views and tables: reference/views.md
      - BDR functions: reference/bdr.md
      - The command mtm: reference/mtm.md
      - reference/http.md
  - "Reference: diagnosis":
      - reference/sqlstates.md
      - reference/problems.md
      - reference/wait-events.md
      - Exit codes of mtm: reference/exit-codes.md
      - reference/monitoring.md
  - "Reference: SQL behavior":
      - reference/conflicts.md
      - reference/locks.md
      - reference/serializable.md
      - reference/read-leases.md
      - reference/subscriptions.md
      - reference/failover-slots.md
      - reference/ddl.md
      - reference/sequences.md
      - reference/differences.md
      - reference/asynchronous.md
  - "Reference: administration":
      - reference/configuration.md
      - reference/containers.md
      - reference/proxies.md
      - reference/members.md
      - reference/standby.md
      - reference/backup.md
      - reference/operations.md
      - reference/replication.md
      - reference/verify.md
      - reference/upgrade.md
  - "Reference: general":
      - reference/performance.md
      - reference/glossary.md
  - Release notes:
      - releases/2.0.md
      - releases/1.9.md
      - releases/1.8.md
      - releases/1.7.md
      - releases/1.6.md
  - Internals:
      - internals/architecture.md
      - internals/server-hooks.md
      - internals/missing-evidence.md
      - internals/formats.md
