{{- if .Values.setup.enabled -}}
{{- $name := include "copyset.setupName" . -}}
{{- $job := include "copyset.jobName" . -}}
{{- $labels := include "copyset.scriptLabels" (dict "root" . "name" "setup") -}}
{{- $release := include "copyset.release" . | fromYaml -}}
# This is no hook of Helm. One before the installation would find no store, and with --wait, one after it would wait
# for pods that wait for its Secrets.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $job }}
  labels: {{- $labels | nindent 4 }}
  annotations:
    # Argo CD runs the job at each sync, together with the other resources.
    argocd.argoproj.io/hook: Sync
    argocd.argoproj.io/hook-delete-policy: BeforeHookCreation,HookSucceeded
spec:
  backoffLimit: 10
  podFailurePolicy:
    rules:
      # The store has refused a value.
      - { action: FailJob, onExitCodes: { operator: In, values: [3] }, onPodConditions: [] }
  template: {{- include "copyset.setupPod" . | nindent 4 }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
data:
  job: {{ $job }}
  testSeconds: {{ quote .Values.setup.testSeconds }}
  release.json: | {{- toPrettyJson $release | nindent 4 }}
  {{- (.Files.Glob "scripts/*").AsConfig | nindent 2 }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
rules:
  - { apiGroups: [""], resources: [pods], verbs: [get], resourceNames: {{ toJson $release.pods }} }
  - { apiGroups: [""], resources: [pods/exec], verbs: [get, create], resourceNames: {{ toJson $release.pods }} }
  - { apiGroups: [apps], resources: [statefulsets], verbs: [get], resourceNames: [{{ quote $release.name }}] }
  - { apiGroups: [batch], resources: [jobs], verbs: [get], resourceNames: [{{ $job }}] }
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, create, patch]
    resourceNames:
      - {{ $release.generated.secretName }}
      {{- range $release.keys }}
      - {{ .secretName }}
      {{- end }}
      {{- with $release.fleet }}
      - {{ .secretName }}
      {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }} }
subjects:
  - { kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote .Release.Namespace }} }
{{- end }}
