{{- $name := include "multimaster.fullname" . -}}
{{- $claim := dict "accessModes" (list "ReadWriteOnce") "resources" (dict "requests" (dict "storage" .Values.persistence.size)) -}}
{{- with .Values.persistence.storageClass }}{{ $_ := set $claim "storageClassName" . }}{{ end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "multimaster.metadata" (list $ "" "node") | nindent 2 }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ .Values.replicaCount }}
  # No node becomes ready alone.
  podManagementPolicy: Parallel
  # The proxies need a moment to notice a node that has returned.
  minReadySeconds: 5
  selector:
    matchLabels:
      {{- include "multimaster.selector" (list $ "node") | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "multimaster.podLabels" (list $ "node") | nindent 8 }}
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      annotations:
        checksum/restart-settings: {{ include "multimaster.restartSettings" . | sha256sum | quote }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      {{- include "multimaster.pod" . | nindent 6 }}
      {{- include "multimaster.placement" .Values | nindent 6 }}
      automountServiceAccountToken: false
      {{- with .Values.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      affinity:
        {{- (empty .Values.affinity | ternary (include "multimaster.antiAffinity" (list $ "node" .Values.podAntiAffinity)) (toYaml .Values.affinity)) | nindent 8 }}
      topologySpreadConstraints:
        {{- with .Values.topologySpreadConstraints }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "multimaster.selector" (list $ "node") | nindent 14 }}
        {{- end }}
      containers:
        - name: node
          {{- include "multimaster.container" . | nindent 10 }}
          resources: {{ toJson .Values.resources }}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - {name: MTM_HOST, value: "$(POD_NAME).{{ .Release.Namespace }}.svc"}
            - {name: MTM_STANDARD, value: "on"}
            - {name: MTM_DATABASE, value: {{ quote .Values.homeDatabase }}}
            - {name: MTM_PASSWORD_FILE, value: /run/secrets/multimaster/password}
            - {name: MTM_CONFIG_DIR, value: /etc/multimaster}
            - {name: MTM_INIT_DIR, value: /etc/multimaster}
            - {name: MTM_AFTER_RESTORE, value: /etc/multimaster/after-restore}
            # A large copy replays the WAL that was written meanwhile.
            - {name: MTM_TIMEOUT, value: "3600"}
            - {name: PGUSER, value: postgres}
            - {name: PGDATABASE, value: {{ quote .Values.homeDatabase }}}
            {{- if include "multimaster.requiresTls" . }}
            - {name: PGSSLMODE, value: verify-full}
            - {name: PGSSLROOTCERT, value: /run/secrets/tls/ca.crt}
            {{- end }}
            {{- with .Values.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          ports:
            - {name: postgresql, containerPort: 5432}
            - {name: http, containerPort: 8008}
          # There is no liveness probe, because an empty node serves no HTTP while it waits or copies.
          readinessProbe:
            httpGet: {path: "/readiness?lag=10s", port: http}
            periodSeconds: 2
            timeoutSeconds: 2
          volumeMounts:
            - {name: data, mountPath: /var/lib/multimaster}
            - {name: config, mountPath: /etc/multimaster, readOnly: true}
            - {name: pgbackrest, mountPath: /etc/pgbackrest, readOnly: true}
            - {name: passwords, mountPath: /run/secrets/multimaster, readOnly: true}
            - {name: shm, mountPath: /dev/shm}
            - {name: tmp, mountPath: /tmp}
            {{- if .Values.tls.enabled }}
            - {name: tls, mountPath: /run/secrets/tls, readOnly: true}
            {{- end }}
            {{- if .Values.backup.existingClaim }}
            - {name: repository, mountPath: /var/lib/pgbackrest}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        - name: config
          configMap: {name: {{ $name }}}
        - name: pgbackrest
          projected:
            defaultMode: 288 # 0440
            sources:
              - configMap: {name: {{ $name }}, items: [{key: pgbackrest.conf, path: pgbackrest.conf}]}
              {{- with .Values.backup.existingSecret }}
              - secret: {name: {{ quote . }}, items: [{key: pgbackrest.conf, path: conf.d/secret.conf}]}
              {{- end }}
        - name: passwords
          projected:
            defaultMode: 288
            sources:
              - secret: {name: {{ include "multimaster.superuserSecret" . | quote }}, items: [{key: password, path: password}]}
              - secret: {name: {{ include "multimaster.appSecret" . | quote }}, items: [{key: password, path: app-password}]}
        - name: shm
          emptyDir: {medium: Memory, sizeLimit: {{ quote .Values.sharedMemorySize }}}
        - name: tmp
          emptyDir: {}
        {{- if .Values.tls.enabled }}
        - name: tls
          secret: {secretName: {{ include "multimaster.tlsSecret" . | quote }}, defaultMode: 288}
        {{- end }}
        {{- with .Values.backup.existingClaim }}
        - name: repository
          persistentVolumeClaim: {claimName: {{ quote . }}}
        {{- end }}
        {{- with .Values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        {{- with .Values.persistence.annotations }}
        annotations: {{ toJson . }}
        {{- end }}
      spec: {{ toJson $claim }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "multimaster.metadata" (list $ "-nodes" "node") | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "multimaster.selector" (list $ "node") | nindent 4 }}
  ports:
    - {name: postgresql, port: 5432}
{{- /* A pod's own name can resolve to its former address for half a minute.  That of a Service does not change. */}}
{{- range $i := until (int .Values.replicaCount) }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "multimaster.metadata" (list $ (printf "-%d" $i) "node") | nindent 2 }}
spec:
  # The nodes must find each other before they are ready.
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: {{ $name }}-{{ $i }}
  ports:
    - {name: postgresql, port: 5432}
    - {name: http, port: 8008}
{{- end }}
{{- include "multimaster.budget" (list $ "" "node") }}
{{- with .Values.restore.volumeSnapshot }}
---
# The StatefulSet uses this claim for its first pod.  The other nodes then copy that one.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-{{ $name }}-0
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "multimaster.selector" (list $ "node") | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    {{- with $.Values.persistence.annotations }}{{ toYaml . | nindent 4 }}{{ end }}
spec: {{ merge (dict "dataSource" (dict "apiGroup" "snapshot.storage.k8s.io" "kind" "VolumeSnapshot" "name" .)) $claim | toJson }}
{{- end }}
