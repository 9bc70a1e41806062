{{- if .Values.setup.enabled -}}
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "copyset.fullname" . }}-test
  labels: {{- include "copyset.scriptLabels" (dict "root" . "name" "test") | nindent 4 }}
  annotations: {{- merge (dict "helm.sh/hook" "test") .Values.setup.podAnnotations | toYaml | nindent 4 }}
spec: {{- include "copyset.scriptPod" (dict "root" . "script" "check-safety") | nindent 2 }}
{{- end }}
