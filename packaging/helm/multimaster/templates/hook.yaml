{{- /* Runs files/prepare.sh before Helm changes anything else */ -}}
{{- define "multimaster.hook" -}}
{{ include "multimaster.metadata" (list (first .) "-prepare" "prepare") }}
annotations:
  helm.sh/hook: pre-install,pre-upgrade,pre-rollback
  helm.sh/hook-weight: {{ last . | quote }}
  helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end -}}

{{- /* A Secret with a placeholder for its password.  Takes (list $ SUFFIX USER DATABASE). */ -}}
{{- define "multimaster.secret" -}}
{{- $ := first . -}}
{{- $user := index . 2 -}}
{{- $host := include "multimaster.host" (list $ "") -}}
{{- $address := printf "%s:%v/%s" $host $.Values.service.port (last .) -}}
{{- $tls := include "multimaster.requiresTls" $ | empty | ternary "" "&sslmode=require" -}}
{{- $data := dict "username" $user "host" $host "port" (toString $.Values.service.port) "dbname" (last .)
	"uri" (printf "postgresql://%s:@PASSWORD@@%s?connect_timeout=2%s" $user $address $tls)
	"jdbc-uri" (printf "jdbc:postgresql://%s?user=%s&password=@PASSWORD@&connectTimeout=2%s" $address $user $tls) -}}
{{- $metadata := dict "name" (print (include "multimaster.fullname" $) (index . 1)) "labels" (include "multimaster.selector" (list $ "secret") | fromYaml) -}}
{{- /* Argo CD would prune an object that has this label and is not rendered. */ -}}
{{- $_ := unset $metadata.labels "app.kubernetes.io/instance" -}}
{{- dict "apiVersion" "v1" "kind" "Secret" "type" "kubernetes.io/basic-auth" "metadata" $metadata "data" (dict "password" "@BASE64@") "stringData" $data | toJson -}}
{{- end -}}

{{- $name := include "multimaster.fullname" . -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "multimaster.hook" (list $ -3) | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "multimaster.hook" (list $ -3) | nindent 2 }}
rules:
  - {apiGroups: [""], resources: [secrets], resourceNames: [{{ $name }}-app, {{ $name }}-superuser], verbs: [get, create, patch]}
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ $name }}], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "multimaster.hook" (list $ -2) | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-prepare}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}-prepare, namespace: {{ .Release.Namespace | quote }}}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "multimaster.hook" (list $ -1) | nindent 2 }}
spec:
  backoffLimit: 1
  ttlSecondsAfterFinished: 600
  template:
    metadata:
      labels:
        {{- include "multimaster.podLabels" (list $ "prepare") | nindent 8 }}
    spec:
      {{- include "multimaster.pod" . | nindent 6 }}
      {{- include "multimaster.placement" .Values | nindent 6 }}
      serviceAccountName: {{ $name }}-prepare
      restartPolicy: Never
      containers:
        - name: prepare
          {{- include "multimaster.container" . | nindent 10 }}
          resources: {{ toJson .Values.proxy.resources }}
          terminationMessagePolicy: FallbackToLogsOnError
          args:
            - bash
            - -c
            {{- /* Kubernetes expands $(NAME), and replaces $$ with $. */}}
            - |
              {{- .Files.Get "files/prepare.sh" | replace "$" "$$" | nindent 14 }}
          env:
            - {name: NAME, value: {{ $name }}}
            - {name: REPLICAS, value: {{ quote .Values.replicaCount }}}
            - {name: TLS, value: {{ ternary (ternary "required" "optional" .Values.tls.required) "off" .Values.tls.enabled | quote }}}
            {{- if not .Values.superuser.existingSecret }}
            - {name: SUPERUSER_SECRET, value: {{ include "multimaster.secret" (list $ "-superuser" "postgres" .Values.homeDatabase) | quote }}}
            {{- end }}
            {{- if not .Values.app.existingSecret }}
            - {name: APP_SECRET, value: {{ include "multimaster.secret" (list $ "-app" .Values.app.user .Values.app.database) | quote }}}
            {{- end }}
            - {name: PGHOST, value: {{ include "multimaster.peers" . | quote }}}
            - {name: PGUSER, value: mtmuser}
            - {name: PGDATABASE, value: {{ quote .Values.homeDatabase }}}
            - name: PGPASSWORD
              valueFrom:
                secretKeyRef: {name: {{ include "multimaster.superuserSecret" . | quote }}, key: password, optional: true}
            {{- if include "multimaster.requiresTls" . }}
            - {name: PGSSLMODE, value: verify-full}
            - {name: PGSSLROOTCERT, value: /run/secrets/tls/ca.crt}
          volumeMounts:
            - {name: tls, mountPath: /run/secrets/tls, readOnly: true}
      volumes:
        - name: tls
          secret: {secretName: {{ include "multimaster.tlsSecret" . | quote }}, optional: true, items: [{key: ca.crt, path: ca.crt}]}
            {{- end }}
