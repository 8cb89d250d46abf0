{{- if and .Values.tls.enabled .Values.tls.issuerRef }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  {{- include "multimaster.metadata" (list $ "" "node") | nindent 2 }}
spec:
  secretName: {{ include "multimaster.tlsSecret" . }}
  issuerRef: {{ toJson .Values.tls.issuerRef }}
  # "mtm status" warns 30 days before a certificate expires.
  renewBefore: 1080h
  usages: [digital signature, key encipherment, server auth]
  dnsNames:
    {{- range list "" "-any" "-pooler" }}
    {{- $service := print (include "multimaster.fullname" $) . }}
    - {{ $service }}
    - {{ $service }}.{{ $.Release.Namespace }}
    - {{ $service }}.{{ $.Release.Namespace }}.svc
    - {{ $service }}.{{ $.Release.Namespace }}.svc.{{ $.Values.clusterDomain }}
    {{- end }}
    {{- range $i := until (int (include "multimaster.maxNodes" .)) }}
    - {{ include "multimaster.host" (list $ (printf "-%d" $i)) }}
    {{- end }}
{{- end }}
