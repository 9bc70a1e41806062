{{- include "copyset.check" . -}}
{{- $isSite := ne .Values.mode "single" -}}
{{- $readsTopology := or .Values.topology.zoneLabel .Values.topology.rackLabel -}}
{{- if or $isSite $readsTopology -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "copyset.fullname" . }}
  labels: {{- include "copyset.labels" . | nindent 4 }}
data:
  {{- if $isSite }}
  # Settings that depend on the number of pods are kept out of the pod template, so that growth restarts no pod.
  pods: {{ include "copyset.replicas" . | quote }}
  {{- (.Files.Glob "scripts/before-stop.sh").AsConfig | nindent 2 }}
  {{- end }}
  {{- if eq .Values.mode "managed" }}
  peers: {{ include "copyset.peers" . }}
  {{- end }}
  {{- if $readsTopology }}
  {{- (.Files.Glob "scripts/{kubernetes,read-topology}.ts").AsConfig | nindent 2 }}
  {{- end }}
{{- end }}
