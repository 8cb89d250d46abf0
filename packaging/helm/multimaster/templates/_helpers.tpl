{{- define "multimaster.name" -}}
{{- .Values.nameOverride | default .Chart.Name | lower | trunc 63 | trimSuffix "-" -}}
{{- end -}}

{{/* Short enough for the labels that Kubernetes derives from a StatefulSet's name */}}
{{- define "multimaster.fullname" -}}
{{- $name := include "multimaster.name" . -}}
{{- .Values.fullnameOverride | default (contains $name .Release.Name | ternary .Release.Name (printf "%s-%s" .Release.Name $name)) | trunc 52 | trimSuffix "-" -}}
{{- end -}}

{{/* The selector of a component's pods.  Takes (list $ COMPONENT). */}}
{{- define "multimaster.selector" -}}
{{- $ := first . -}}
app.kubernetes.io/name: {{ include "multimaster.name" $ | quote }}
app.kubernetes.io/instance: {{ $.Release.Name | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end -}}

{{/* Without the chart's version, so that an upgrade of the chart alone restarts nothing */}}
{{- define "multimaster.podLabels" -}}
{{ include "multimaster.selector" . }}
{{- with (first .).Values.commonLabels }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{/* Name, namespace and labels, which come last.  Takes (list $ SUFFIX COMPONENT). */}}
{{- define "multimaster.metadata" -}}
{{- $ := first . -}}
name: {{ include "multimaster.fullname" $ }}{{ index . 1 }}
namespace: {{ $.Release.Namespace | quote }}
labels:
  {{- include "multimaster.podLabels" (list $ (last .)) | nindent 2 }}
  app.kubernetes.io/version: {{ $.Chart.AppVersion | quote }}
  app.kubernetes.io/managed-by: {{ $.Release.Service }}
  helm.sh/chart: {{ printf "%s-%s" $.Chart.Name $.Chart.Version | replace "+" "_" | trunc 63 }}
{{- end -}}

{{/* The host name of a Service.  Takes (list $ SUFFIX). */}}
{{- define "multimaster.host" -}}
{{ include "multimaster.fullname" (first .) }}{{ last . }}.{{ (first .).Release.Namespace }}.svc
{{- end -}}

{{- define "multimaster.peers" -}}
{{- range $i := until (int .Values.replicaCount) }}{{ if $i }},{{ end }}{{ include "multimaster.host" (list $ (printf "-%d" $i)) }}{{ end -}}
{{- end -}}

{{/* The proxies and the certificate are prepared for this many nodes, so that scaling does not change them. */}}
{{- define "multimaster.maxNodes" -}}9{{- end -}}

{{- define "multimaster.appSecret" -}}
{{- .Values.app.existingSecret | default (printf "%s-app" (include "multimaster.fullname" .)) -}}
{{- end -}}

{{- define "multimaster.superuserSecret" -}}
{{- .Values.superuser.existingSecret | default (printf "%s-superuser" (include "multimaster.fullname" .)) -}}
{{- end -}}

{{- define "multimaster.tlsSecret" -}}
{{- .Values.tls.existingSecret | default (printf "%s-tls" (include "multimaster.fullname" .)) -}}
{{- end -}}

{{- define "multimaster.requiresTls" -}}
{{- if and .Values.tls.enabled .Values.tls.required }}true{{ end -}}
{{- end -}}

{{/* A value of a configuration file.  Helm would print a large number with an exponent. */}}
{{- define "multimaster.value" -}}
{{- if kindIs "float64" . }}{{ toJson . }}{{ else }}{{ . }}{{ end -}}
{{- end -}}

{{/* What all pods have in common */}}
{{- define "multimaster.pod" -}}
{{- /* A Service named "mtm" would set MTM_PORT. */ -}}
enableServiceLinks: false
securityContext: {{ toJson .Values.podSecurityContext }}
{{- with .Values.imagePullSecrets }}
imagePullSecrets: {{ toJson . }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- end -}}

{{/* Takes the values of a component */}}
{{- define "multimaster.placement" -}}
nodeSelector: {{ toJson .nodeSelector }}
tolerations: {{ toJson .tolerations }}
{{- end -}}

{{- define "multimaster.container" -}}
{{- $tag := .Values.image.tag | default (printf "%s-pg%v" .Chart.AppVersion .Values.postgresqlVersion) -}}
image: {{ printf "%s%s" .Values.image.repository (empty .Values.image.digest | ternary (print ":" $tag) (print "@" .Values.image.digest)) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext: {{ toJson .Values.securityContext }}
{{- end -}}

{{/* Keeps a component's pods on separate machines.  Takes (list $ COMPONENT "hard"|"soft"). */}}
{{- define "multimaster.antiAffinity" -}}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "multimaster.selector" (initial .) | fromYaml)) -}}
podAntiAffinity:
  {{- if eq (last .) "hard" }}
  requiredDuringSchedulingIgnoredDuringExecution: [{{ toJson $term }}]
  {{- else }}
  preferredDuringSchedulingIgnoredDuringExecution: [{weight: 100, podAffinityTerm: {{ toJson $term }}}]
  {{- end }}
{{- end -}}

{{/* Takes (list $ SUFFIX COMPONENT) */}}
{{- define "multimaster.budget" -}}
{{- if (first .).Values.podDisruptionBudget.enabled }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "multimaster.metadata" . | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "multimaster.selector" (list (first .) (last .)) | nindent 6 }}
{{- end }}
{{- end -}}

{{/* A Service for applications.  Takes (list $ SUFFIX COMPONENT TARGET_PORT). */}}
{{- define "multimaster.service" -}}
{{- $ := first . }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "multimaster.metadata" (initial .) | nindent 2 }}
  {{- with $.Values.service.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  type: {{ $.Values.service.type }}
  selector:
    {{- include "multimaster.selector" (list $ (index . 2)) | nindent 4 }}
  ports:
    - {name: postgresql, port: {{ $.Values.service.port }}, targetPort: {{ last . }}}
{{- end -}}
