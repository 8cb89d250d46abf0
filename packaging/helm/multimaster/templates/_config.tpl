{{/* The nodes' configuration files, and the checks of the values that the schema cannot express */}}

{{- define "multimaster.hasRepository" -}}
{{- $type := get .Values.backup.config "repo1-type" | default "posix" -}}
{{- if or .Values.backup.existingClaim .Values.backup.existingSecret .Values.extraVolumes (ne $type "posix") }}true{{ end -}}
{{- end -}}

{{- define "multimaster.check" -}}
{{- $v := .Values -}}
{{- if and $v.tls.enabled (eq (empty $v.tls.existingSecret) (empty $v.tls.issuerRef)) -}}
{{- fail "tls.enabled needs either tls.existingSecret or tls.issuerRef" -}}
{{- end -}}
{{- if and (or $v.backup.enabled (not (has $v.restore.from (list "" "none")))) (not (include "multimaster.hasRepository" .)) -}}
{{- fail "backups need a repository that outlasts the pods: set backup.existingClaim, or repo1-type in backup.config" -}}
{{- end -}}
{{- if and $v.restore.from $v.restore.volumeSnapshot -}}
{{- fail "set either restore.from or restore.volumeSnapshot" -}}
{{- end -}}
{{- if has $v.app.user (list "postgres" "mtmuser" "mtm_link") -}}
{{- fail (printf "app.user cannot be %q, which is one of the cluster's superusers" $v.app.user) -}}
{{- end -}}
{{- $own := list "port" "data_directory" "config_file" "hba_file" "listen_addresses" "unix_socket_directories" "cluster_name"
	"ssl" "ssl_cert_file" "ssl_key_file" "multimaster.http_port" "multimaster.http_listen_address" -}}
{{- if $v.backup.enabled }}{{ $own = concat $own (list "archive_mode" "archive_command" "archive_library") }}{{ end -}}
{{- range $name, $value := $v.settings -}}
{{- if has (lower $name) $own }}{{ fail (printf "settings.%s cannot be set, because the chart sets it" $name) }}{{ end -}}
{{- if and (eq (lower $name) "shared_preload_libraries") (not (regexMatch "^'? *multimaster\\b" (toString $value))) -}}
{{- fail "settings.shared_preload_libraries must list multimaster first" -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* The file "set" of "mtm node run" */}}
{{- define "multimaster.settings" -}}
hba_file=/etc/multimaster/pg_hba.conf
listen_addresses=*
ssl={{ .Values.tls.enabled | ternary "on" "off" }}
{{- if .Values.tls.enabled }}
ssl_cert_file=/run/secrets/tls/tls.crt
ssl_key_file=/run/secrets/tls/tls.key
{{- end }}
{{- if .Values.backup.enabled }}
archive_mode=on
archive_command=mtm backup pgbackrest-push --every {{ .Values.backup.everyHours }} %p
archive_timeout=1min
{{- end }}
{{- range $name, $value := .Values.settings }}
{{- if not (kindIs "invalid" $value) }}
{{ $name }}={{ include "multimaster.value" $value }}
{{- end }}
{{- end }}
{{- end -}}

{{/* Those that need a restart.  Any setting of an extension might. */}}
{{- define "multimaster.restartSettings" -}}
{{- $names := list "[^=]*\\.[^=]*" "archive_mode" "autovacuum_(freeze_max_age|max_workers|multixact_freeze_max_age|worker_slots)" "bonjour(_name)?"
	"(commit_timestamp|multixact_member|multixact_offset|notify|serializable|shared|subtransaction|transaction|wal)_buffers"
	"data_sync_retry" "debug_io_direct" "(dynamic_)?shared_memory_type" "event_source" "external_pid_file" "hot_standby" "huge_page(s|_size)"
	"ident_file" "ignore_invalid_pages" "io_(max_combine_limit|max_concurrency|method)" "jit_provider" "logging_collector"
	"max_(active_replication_origins|connections|files_per_process|locks_per_transaction|logical_replication_workers|notify_queue_pages)"
	"max_(pred_locks_per_transaction|prepared_transactions|replication_slots|wal_senders|worker_processes)" "min_dynamic_shared_memory"
	"old_snapshot_threshold" "recovery_target[a-z_]*" "(superuser_)?reserved_connections" "shared_preload_libraries" "trace_connection_negotiation"
	"track_(activity_query_size|commit_timestamp)" "unix_socket_(group|permissions)" "wal_(decode_buffer_size|level|log_hints)" -}}
{{- regexFindAll (printf "(?im)^(%s)=.*$" (join "|" $names)) (include "multimaster.settings" .) -1 | join "\n" -}}
{{- end -}}

{{- define "multimaster.accessRules" -}}
{{- $type := include "multimaster.requiresTls" . | empty | ternary "host" "hostssl" -}}
# Only the server's own user can reach the socket, whatever its name is.
local all all trust
{{- if include "multimaster.requiresTls" . }}
hostnossl all all all reject
{{- end }}
# A new node copies another one as a temporary role.
{{ $type }} replication all all scram-sha-256
{{ $type }} all postgres,mtmuser,mtm_link all scram-sha-256
{{- range .Values.accessRules | default (list (printf "%s all all all scram-sha-256" $type)) }}
{{ . }}
{{- end }}
{{- end -}}

{{/* Can be repeated.  In a restored cluster, it replaces the role's password. */}}
{{- define "multimaster.appScript" -}}
\set user '{{ .Values.app.user }}'
\set database '{{ .Values.app.database }}'
\set password `head -n 1 /run/secrets/multimaster/app-password`
SET log_statement = none;
SET log_min_duration_statement = -1;
SET log_min_error_statement = panic;
SELECT format('CREATE ROLE %I LOGIN', :'user') WHERE NOT EXISTS (SELECT FROM pg_roles WHERE rolname = :'user') \gexec
ALTER ROLE :"user" PASSWORD :'password';
SELECT format('CREATE DATABASE %I OWNER %I', :'database', :'user') WHERE NOT EXISTS (SELECT FROM pg_database WHERE datname = :'database') \gexec
{{- end -}}
