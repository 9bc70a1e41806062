{{- define "copyset.setupName" -}}
{{ include "copyset.fullname" . }}-setup
{{- end -}}

{{- /* The access keys that the job creates. Each is stored in the Secret NAME-key-KEY. */ -}}
{{- define "copyset.keys" -}}
{{- $keys := deepCopy .Values.keys -}}
{{- if and .Values.scheduler.enabled (not .Values.scheduler.existingSecret) -}}
{{- $buckets := list -}}
{{- range .Values.scheduler.buckets }}{{ $buckets = append $buckets (print "arn:aws:s3:::" .) }}{{ end -}}
{{- $statement := dict "Effect" "Allow" "Action" (list "admin:locateObjects" "s3:ListBucket") "Resource" $buckets -}}
{{- $_ := set $keys "scheduler" (dict "isForAdminApi" true "policy" (dict "Statement" (list $statement))) -}}
{{- end -}}
{{- range $name, $key := $keys -}}
{{- $_ := set $key "secretName" (printf "%s-key-%s" (include "copyset.fullname" $) $name) -}}
{{- end -}}
{{- toJson $keys -}}
{{- end -}}

{{- /* This template describes the release to the scripts. scripts/release.ts has the type. */ -}}
{{- define "copyset.release" -}}
{{- $name := include "copyset.fullname" . -}}
{{- $isManaged := eq .Values.mode "managed" -}}
name: {{ quote $name }}
namespace: {{ quote .Release.Namespace }}
mode: {{ .Values.mode }}
pods:
  {{- range until (int (include "copyset.replicas" .)) }}
  - {{ $name }}-{{ . }}
  {{- end }}
endpoint: {{ include "copyset.endpoint" . | quote }}
region: {{ .Values.config.region | default "us-east-1" | quote }}
tls: {{ include "copyset.siteTls" . | default (empty .Values.tls.existingSecret | ternary "none" "secret") }}
consoleClientId: {{ get .Values.config "oidc-client-id" | quote }}
generated:
  secretName: {{ include "copyset.keysSecret" . }}
  siteKey: {{ and $isManaged (not .Values.siteKey.existingSecret) }}
  rootKey: {{ and $isManaged (not .Values.rootKey.existingSecret) }}
buckets: {{ toJson .Values.buckets }}
keys: {{ include "copyset.keys" . }}
roles: {{ toJson .Values.roles }}
{{- if .Values.fleet.enabled }}
fleet:
  buckets: {{ toJson .Values.fleet.buckets }}
  secretName: {{ include "copyset.fleetName" . }}
  endpoint: http{{ if .Values.fleet.tlsSecret }}s{{ end }}://{{ include "copyset.fleetName" . }}.{{ .Release.Namespace }}.svc:9000
{{- end }}
{{- end -}}

{{- /* These pods have other names, so that the Services and the disruption budget of the store do not select them. */ -}}
{{- define "copyset.scriptLabels" -}}
{{- $labels := dict "app.kubernetes.io/name" (print "copyset-" .name) -}}
{{- merge $labels (include "copyset.labels" .root | fromYaml) | toYaml -}}
{{- end -}}

{{- /* The variables that scripts/kubernetes.ts needs. */ -}}
{{- define "copyset.scriptEnv" -}}
- { name: NAMESPACE, value: {{ quote .Release.Namespace }} }
- { name: NODE_EXTRA_CA_CERTS, value: /var/run/secrets/kubernetes.io/serviceaccount/ca.crt }
{{- end -}}

{{- /* The specification of a pod that runs a file of scripts/. `name` is that of its account and its ConfigMap. */ -}}
{{- define "copyset.scriptPod" -}}
{{- $values := .root.Values -}}
{{- $name := .name | default (include "copyset.setupName" .root) -}}
restartPolicy: Never
# The scripts can be killed at any step.
terminationGracePeriodSeconds: 1
serviceAccountName: {{ $name }}
enableServiceLinks: false
securityContext: {{- toYaml $values.podSecurityContext | nindent 2 }}
{{- range $field := list "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
{{- with get $values $field }}
{{ $field }}: {{ toJson . }}
{{- end }}
{{- end }}
containers:
  - name: {{ .script }}
    image: {{ include "copyset.image" .root }}
    imagePullPolicy: {{ $values.image.pullPolicy }}
    command: [{{ include "copyset.node" . }}, /chart/{{ .script }}.ts]
    env: {{- include "copyset.scriptEnv" .root | nindent 6 }}
    securityContext: {{- toYaml $values.securityContext | nindent 6 }}
    resources: {{- toYaml $values.setup.resources | nindent 6 }}
    terminationMessagePolicy: FallbackToLogsOnError
    volumeMounts:
      - { name: chart, mountPath: /chart, readOnly: true }
      {{- if .fleetTlsSecret }}
      - { name: fleet-tls, mountPath: /fleet-tls, readOnly: true }
      {{- end }}
volumes:
  - name: chart
    configMap: { name: {{ $name }} }
  {{- with .fleetTlsSecret }}
  - name: fleet-tls
    secret: { secretName: {{ . }}, optional: true, items: [{ key: ca.crt, path: ca.crt }] }
  {{- end }}
{{- end -}}

{{- define "copyset.setupPod" -}}
metadata:
  labels: {{- include "copyset.scriptLabels" (dict "root" . "name" "setup") | nindent 4 }}
  {{- with .Values.setup.podAnnotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec: {{- include "copyset.scriptPod" (dict "root" . "script" "setup" "fleetTlsSecret" .Values.fleet.tlsSecret) | nindent 2 }}
{{- end -}}

{{- /* A Job runs once and cannot be changed, so each upgrade and each change of its input gives it another name. */ -}}
{{- define "copyset.jobName" -}}
{{- $input := list .Release.Revision (include "copyset.release" .) (include "copyset.setupPod" .) (.Files.Glob "scripts/*").AsConfig -}}
{{ include "copyset.fullname" . | trunc 48 | trimSuffix "-" }}-setup-{{ toJson $input | sha256sum | trunc 8 }}
{{- end -}}
