{{- define "multimaster.proxyServers" -}}
{{- range $i := until (int (include "multimaster.maxNodes" .)) }}
    server pod{{ $i }} {{ include "multimaster.host" (list $ (printf "-%d" $i)) }}.{{ $.Values.clusterDomain }}:5432 id {{ add1 $i }}
{{- end }}
{{- end -}}

{{- /* Compare "mtm proxy config haproxy" */ -}}
{{- define "multimaster.proxyConfig" -}}
global
    maxconn {{ .Values.proxy.maxConnections }}
    nbthread 2

# An outage of DNS must not take the nodes out of service.
resolvers cluster
    parse-resolv-conf
    timeout resolve 5s
    hold timeout 24d
    hold refused 24d
    hold other 24d

defaults
    mode tcp
    timeout connect 2s
    timeout check 1s
    timeout client 24d
    timeout server 24d
    option clitcpka
    option srvtcpka
    clitcpka-idle 30s
    clitcpka-intvl 10s
    clitcpka-cnt 3
    srvtcpka-idle 30s
    srvtcpka-intvl 10s
    srvtcpka-cnt 3
    option redispatch 1
    retries 3
    default-server check port 8008 inter 500ms fastinter 250ms downinter 500ms fall 2 rise 2 on-marked-down shutdown-sessions
    default-server resolvers cluster init-addr none

# While the writer changes, new connections wait for the next one.
frontend writer
    bind :5432
    tcp-request inspect-delay 1s
    tcp-request content accept if { nbsrv(writer_nodes) eq 1 } or WAIT_END
    default_backend writer_nodes

backend writer_nodes
    balance first
    tcp-request inspect-delay 1s
    tcp-request content accept if { nbsrv(writer_nodes) eq 1 } or WAIT_END
    option httpchk GET /writer
    http-check disable-on-404
{{- include "multimaster.proxyServers" . }}

# Process IDs and exported snapshots are local to a node.  All proxies choose the same one for a client's address.
listen any
    bind :5433
    balance source
    hash-type consistent
    option httpchk GET /read-write
    http-check disable-on-404
{{- include "multimaster.proxyServers" . }}

frontend http
    mode http
    bind :8404
    timeout client 10s
    monitor-uri /ready
    http-request use-service prometheus-exporter if { path /metrics }
{{- end -}}

{{- $name := include "multimaster.fullname" . -}}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "multimaster.metadata" (list $ "-proxy" "proxy") | nindent 2 }}
data:
  haproxy.cfg: |
    {{- include "multimaster.proxyConfig" . | nindent 4 }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "multimaster.metadata" (list $ "-proxy" "proxy") | nindent 2 }}
spec:
  replicas: {{ .Values.proxy.replicaCount }}
  selector:
    matchLabels:
      {{- include "multimaster.selector" (list $ "proxy") | nindent 6 }}
  # With a surge, the new pods would wait for machines that have none of the old ones.
  strategy:
    rollingUpdate: {maxSurge: 0, maxUnavailable: 1}
  template:
    metadata:
      labels:
        {{- include "multimaster.podLabels" (list $ "proxy") | nindent 8 }}
      annotations:
        checksum/config: {{ include "multimaster.proxyConfig" . | sha256sum | quote }}
        {{- with .Values.proxy.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      {{- include "multimaster.pod" . | nindent 6 }}
      {{- include "multimaster.placement" .Values.proxy | nindent 6 }}
      automountServiceAccountToken: false
      affinity:
        {{- include "multimaster.antiAffinity" (list $ "proxy" .Values.podAntiAffinity) | nindent 8 }}
      containers:
        - name: haproxy
          {{- include "multimaster.container" . | nindent 10 }}
          resources: {{ toJson .Values.proxy.resources }}
          args: [/usr/sbin/haproxy, -db, -f, /etc/haproxy/haproxy.cfg]
          ports:
            - {name: writer, containerPort: 5432}
            - {name: any, containerPort: 5433}
            - {name: http, containerPort: 8404}
          # Every node counts as up until it has been checked.
          readinessProbe:
            httpGet: {path: /ready, port: http}
            initialDelaySeconds: 3
            periodSeconds: 2
          livenessProbe:
            httpGet: {path: /ready, port: http}
            initialDelaySeconds: 10
            timeoutSeconds: 5
          # Until the Services have stopped sending new connections
          lifecycle:
            preStop:
              exec: {command: [sleep, "5"]}
          volumeMounts:
            - {name: config, mountPath: /etc/haproxy, readOnly: true}
      volumes:
        - name: config
          configMap: {name: {{ $name }}-proxy}
{{- include "multimaster.service" (list $ "" "proxy" "writer") }}
{{- include "multimaster.service" (list $ "-any" "proxy" "any") }}
{{- include "multimaster.budget" (list $ "-proxy" "proxy") }}
