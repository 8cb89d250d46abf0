{{- /* Compare "mtm proxy config pgbouncer" */ -}}
{{- define "multimaster.poolerConfig" -}}
{{- $config := dict "listen_addr" "*" "listen_port" 5432 "unix_socket_dir" "" "auth_type" "scram-sha-256" "auth_file" "/tmp/users"
	"server_connect_timeout" 2 "server_login_retry" 1 "server_check_delay" 5 "server_fast_close" 1 "query_wait_timeout" 30
	"tcp_keepalive" 1 "tcp_keepidle" 30 "tcp_keepintvl" 10 "tcp_keepcnt" 3 "tcp_user_timeout" 20000
	"ignore_startup_parameters" "extra_float_digits" "log_connections" 0 "log_disconnections" 0 -}}
{{- if .Values.tls.enabled -}}
{{- $config = merge $config (dict "client_tls_cert_file" "/run/secrets/tls/tls.crt" "client_tls_key_file" "/run/secrets/tls/tls.key"
	"client_tls_sslmode" (ternary "require" "prefer" .Values.tls.required)
	"server_tls_sslmode" (ternary "verify-full" "prefer" .Values.tls.required) "server_tls_ca_file" "/run/secrets/tls/ca.crt") -}}
{{- end -}}
{{- range $name, $value := .Values.pooler.config }}{{ if not (kindIs "invalid" $value) }}{{ $_ := set $config $name $value }}{{ end }}{{ end -}}
[databases]
* = host={{ include "multimaster.host" (list $ "") }} port={{ .Values.service.port }}

[pgbouncer]
{{- range $name, $value := $config }}
{{ $name }} = {{ if kindIs "bool" $value }}{{ ternary 1 0 $value }}{{ else }}{{ include "multimaster.value" $value }}{{ end }}
{{- end }}
{{- end -}}

{{- if .Values.pooler.enabled }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "multimaster.metadata" (list $ "-pooler" "pooler") | nindent 2 }}
data:
  pgbouncer.ini: |
    {{- include "multimaster.poolerConfig" . | nindent 4 }}
  pooler.sh: |
    {{- .Files.Get "files/pooler.sh" | nindent 4 }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "multimaster.metadata" (list $ "-pooler" "pooler") | nindent 2 }}
spec:
  replicas: {{ .Values.pooler.replicaCount }}
  selector:
    matchLabels:
      {{- include "multimaster.selector" (list $ "pooler") | nindent 6 }}
  strategy:
    rollingUpdate: {maxSurge: 0, maxUnavailable: 1}
  template:
    metadata:
      labels:
        {{- include "multimaster.podLabels" (list $ "pooler") | nindent 8 }}
      annotations:
        checksum/config: {{ include "multimaster.poolerConfig" . | sha256sum | quote }}
        {{- with .Values.pooler.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      {{- include "multimaster.pod" . | nindent 6 }}
      {{- include "multimaster.placement" .Values.pooler | nindent 6 }}
      automountServiceAccountToken: false
      affinity:
        {{- include "multimaster.antiAffinity" (list $ "pooler" .Values.podAntiAffinity) | nindent 8 }}
      containers:
        - name: pgbouncer
          {{- include "multimaster.container" . | nindent 10 }}
          resources: {{ toJson .Values.pooler.resources }}
          args: [bash, /etc/pgbouncer/pooler.sh, {{ quote .Values.app.user }}]
          ports:
            - {name: postgresql, containerPort: 5432}
          readinessProbe:
            tcpSocket: {port: postgresql}
            periodSeconds: 2
          lifecycle:
            preStop:
              exec: {command: [sleep, "5"]}
          volumeMounts:
            - {name: config, mountPath: /etc/pgbouncer, readOnly: true}
            - {name: password, mountPath: /run/secrets/app, readOnly: true}
            - {name: tmp, mountPath: /tmp}
            {{- if .Values.tls.enabled }}
            - {name: tls, mountPath: /run/secrets/tls, readOnly: true}
            {{- end }}
      volumes:
        - name: config
          configMap: {name: {{ include "multimaster.fullname" . }}-pooler}
        - name: password
          secret: {secretName: {{ include "multimaster.appSecret" . | quote }}, defaultMode: 288, items: [{key: password, path: password}]}
        - name: tmp
          emptyDir: {medium: Memory, sizeLimit: 1Mi}
        {{- if .Values.tls.enabled }}
        - name: tls
          secret: {secretName: {{ include "multimaster.tlsSecret" . | quote }}, defaultMode: 288}
        {{- end }}
{{- include "multimaster.service" (list $ "-pooler" "pooler" "postgresql") }}
{{- include "multimaster.budget" (list $ "-pooler" "pooler") }}
{{- end }}
