{{- include "multimaster.check" . -}}
{{- $connect := printf "\\connect \"%s\"\n" .Values.app.database -}}
# "mtm node run" reloads these files when they change.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "multimaster.metadata" (list $ "" "node") | nindent 2 }}
data:
  peers: {{ include "multimaster.peers" . | quote }}
  set: |
    {{- include "multimaster.settings" . | nindent 4 }}
  pg_hba.conf: |
    {{- include "multimaster.accessRules" . | nindent 4 }}
  restore: {{ empty .Values.restore.volumeSnapshot | ternary .Values.restore.from "snapshot" | quote }}
  restore-options: {{ quote .Values.restore.options }}
  after-restore: {{ print (include "multimaster.appScript" .) "\n" $connect .Values.restore.script | toJson }}
  0-app.sql: |
    {{- include "multimaster.appScript" . | nindent 4 }}
  {{- range $name, $script := .Values.initScripts }}
  1-{{ trimSuffix ".sql" $name }}.sql: {{ print $connect $script | toJson }}
  {{- end }}
  pgbackrest.conf: |
    [global]
    {{- range $name, $value := merge (deepCopy .Values.backup.config) (dict "log-level-file" "off" "spool-path" "/var/lib/multimaster/spool") }}
    {{- if not (kindIs "invalid" $value) }}
    {{ $name }}={{ if kindIs "bool" $value }}{{ ternary "y" "n" $value }}{{ else }}{{ include "multimaster.value" $value }}{{ end }}
    {{- end }}
    {{- end }}
