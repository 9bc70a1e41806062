{{- /* The two files are links to deploy/monitoring. `helm package` replaces them with their content. */ -}}
{{- $labels := include "copyset.labels" . | fromYaml -}}
{{- if .Values.prometheusRule.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "copyset.fullname" . }}
  labels: {{- merge (dict) $labels .Values.prometheusRule.labels | toYaml | nindent 4 }}
spec: {{- .Files.Get "files/alerts.yaml" | fromYaml | toYaml | nindent 2 }}
{{- end }}
{{- if .Values.dashboard.enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "copyset.fullname" . }}-dashboard
  labels: {{- merge (dict) $labels .Values.dashboard.labels | toYaml | nindent 4 }}
data:
  copyset.json: | {{- .Files.Get "files/dashboard.json" | trim | nindent 4 }}
{{- end }}
