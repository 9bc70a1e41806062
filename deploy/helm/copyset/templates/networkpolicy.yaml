{{- $policy := .Values.networkPolicy -}}
{{- if and (include "copyset.hasNetworkPolicy" .) (not .Values.hostNetwork) -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "copyset.fullname" . }}
  labels: {{- include "copyset.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "copyset.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    # Only the site's own pods reach the node port and etcd.
    - ports: [{ port: 9001 }, { port: 9004 }, { port: 9005 }]
      from:
        - podSelector:
            matchLabels: {{- include "copyset.selector" . | nindent 14 }}
    {{- if .Values.fleet.enabled }}
    - ports: [{ port: 9002 }]
      from:
        - podSelector:
            matchLabels: {{- include "copyset.fleetSelector" . | nindent 14 }}
    {{- end }}
    {{- if .Values.scheduler.enabled }}
    - ports: [{ port: 9003 }]
      from:
        - podSelector:
            matchLabels: { app.kubernetes.io/name: copyset-scheduler, app.kubernetes.io/instance: {{ quote .Release.Name }} }
    {{- end }}
    {{- range $value, $port := dict "s3From" 9000 "sitesFrom" 9002 "adminFrom" 9003 "metricsFrom" 9101 }}
    - ports: [{ port: {{ $port }} }]
      {{- with get $policy $value }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- end }}
{{- end }}
