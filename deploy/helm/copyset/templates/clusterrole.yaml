{{- if or .Values.topology.zoneLabel .Values.topology.rackLabel -}}
{{- $name := printf "%s-%s" .Release.Namespace (include "copyset.fullname" .) -}}
# Lets the pods read the labels of their Kubernetes nodes.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}
  labels: {{- include "copyset.labels" . | nindent 4 }}
rules:
  - { apiGroups: [""], resources: [nodes], verbs: [get] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}
  labels: {{- include "copyset.labels" . | nindent 4 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $name }} }
subjects:
  - { kind: ServiceAccount, name: {{ include "copyset.serviceAccount" . }}, namespace: {{ .Release.Namespace }} }
{{- end }}
