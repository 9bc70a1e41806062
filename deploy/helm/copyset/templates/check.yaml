{{- $store := include "copyset.fullname" . -}}
{{- $name := print $store "-check" -}}
{{- $labels := include "copyset.scriptLabels" (dict "root" . "name" "check") -}}
{{- $hook := dict "helm.sh/hook" "pre-install,pre-upgrade" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" -}}
{{- $before := merge (dict "helm.sh/hook-weight" "-1") $hook -}}
{{- $logged := dict "helm.sh/hook-output-log-policy" "hook-succeeded,hook-failed" -}}
{{- $claims := include "copyset.claims" . | fromYamlArray -}}
# Helm changes nothing unless this pod succeeds. It is a hook, and no lookup, so that Argo CD runs it too.
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
  annotations: {{- merge $logged $hook .Values.setup.podAnnotations | toYaml | nindent 4 }}
spec: {{- include "copyset.scriptPod" (dict "root" . "script" "check-values" "name" $name) | nindent 2 }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
  annotations: {{- toYaml $before | nindent 4 }}
data:
  config: | {{- include "copyset.config" . | trim | nindent 4 }}
  wanted.json: {{ dict "name" $store "endpoint" (include "copyset.endpoint" .) "claims" $claims | toJson | quote }}
  {{- (.Files.Glob "scripts/{kubernetes,check-values}.ts").AsConfig | nindent 2 }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
  annotations: {{- toYaml $before | nindent 4 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
  annotations: {{- toYaml $before | nindent 4 }}
rules:
  - { apiGroups: [apps], resources: [statefulsets], verbs: [get], resourceNames: [{{ quote $store }}] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
  annotations: {{- toYaml $before | nindent 4 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }} }
subjects:
  - { kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote .Release.Namespace }} }
