{{- include "copyset.check" . -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "copyset.fullname" . }}
  labels: {{- include "copyset.labels" . | nindent 4 }}
data:
  copyset.yaml: |
    {{- include "copyset.config" . | trim | nindent 4 }}
  {{- if ne .Values.mode "single" }}
  # Settings that depend on the number of pods are kept out of the pod template, so that growth restarts no pod.
  pods: {{ include "copyset.replicas" . | quote }}
  {{- (.Files.Glob "scripts/before-stop.sh").AsConfig | nindent 2 }}
  {{- end }}
  {{- if eq .Values.mode "managed" }}
  peers: {{ include "copyset.peers" . }}
  {{- end }}
  {{- if or .Values.topology.zoneLabel .Values.topology.rackLabel }}
  {{- (.Files.Glob "scripts/{kubernetes,read-topology}.ts").AsConfig | nindent 2 }}
  {{- end }}
