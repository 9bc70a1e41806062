{{- define "copyset.fullname" -}}
{{- if .Values.fullnameOverride -}}
{{- .Values.fullnameOverride | trunc 63 | trimSuffix "-" -}}
{{- else -}}
{{- $name := default .Chart.Name .Values.nameOverride -}}
{{- (contains $name .Release.Name | ternary .Release.Name (printf "%s-%s" .Release.Name $name)) | trunc 63 | trimSuffix "-" -}}
{{- end -}}
{{- end -}}

{{- define "copyset.selector" -}}
app.kubernetes.io/name: {{ default .Chart.Name .Values.nameOverride }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end -}}

{{- /* The members have another name, so that the Services and the disruption budget of the store do not select them. */ -}}
{{- define "copyset.fleetSelector" -}}
app.kubernetes.io/name: copyset-fleet
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end -}}

{{- define "copyset.hasNetworkPolicy" -}}
{{- $policy := .Values.networkPolicy | default dict -}}
{{- if kindIs "bool" $policy.enabled | ternary $policy.enabled (eq (include "copyset.mode" .) "managed") }}true{{ end -}}
{{- end -}}

{{- define "copyset.labels" -}}
{{ include "copyset.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version }}
{{- end -}}

{{- define "copyset.serviceAccount" -}}
{{- .Values.serviceAccount.name | default (.Values.serviceAccount.create | ternary (include "copyset.fullname" .) "default") -}}
{{- end -}}

{{- define "copyset.image" -}}
{{ .Values.image.repository }}:{{ default .Chart.AppVersion .Values.image.tag }}
{{- end -}}

{{- /*
Puts the pods on different machines, unless the values have their own podAntiAffinity. For pods with disks this is a
requirement, because the site counts each pod as a node that fails on its own.
*/ -}}
{{- define "copyset.affinity" -}}
{{- $affinity := deepCopy (.Values.affinity | default dict) -}}
{{- if and (gt (int (include "copyset.replicas" .)) 1) (not (hasKey $affinity "podAntiAffinity")) -}}
{{- $pods := dict "matchLabels" (include "copyset.selector" . | fromYaml) -}}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $pods -}}
{{- $required := dict "requiredDuringSchedulingIgnoredDuringExecution" (list $term) -}}
{{- $preferred := dict "preferredDuringSchedulingIgnoredDuringExecution" (list (dict "weight" 100 "podAffinityTerm" $term)) -}}
{{- $_ := set $affinity "podAntiAffinity" (empty .Values.storage.urls | ternary $required $preferred) -}}
{{- end -}}
{{- with $affinity }}{{ toYaml . }}{{ end -}}
{{- end -}}

{{- define "copyset.claim" -}}
- metadata:
    name: {{ .name }}
  spec:
    accessModes: {{- toYaml .accessModes | nindent 6 }}
    {{- with .claim.storageClass }}
    storageClassName: {{ . }}
    {{- end }}
    resources:
      requests:
        storage: {{ .claim.size }}
{{- end -}}
