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

{{- /* Rejects values that cannot work together. */ -}}
{{- define "copyset.check" -}}
{{- if and (gt (int .Values.replicaCount) 1) (not .Values.catalog.existingSecret) -}}
{{- fail "replicaCount > 1 needs a catalog that all pods can reach: set catalog.existingSecret" -}}
{{- end -}}
{{- if and .Values.storage.urls (not .Values.catalog.existingSecret) -}}
{{- fail "storage.urls leaves no disk for the metadata: set catalog.existingSecret" -}}
{{- end -}}
{{- if and .Values.catalog.existingSecret (not .Values.rootKey.existingSecret) -}}
{{- fail "the nodes of a site need the same root key: set rootKey.existingSecret" -}}
{{- end -}}
{{- if and (.Values.adminService).enabled (not (or .Values.adminService.tlsSecret .Values.tls.existingSecret)) -}}
{{- fail "the admin API needs a certificate: set adminService.tlsSecret or tls.existingSecret" -}}
{{- end -}}
{{- if and (.Values.siteService).enabled (not (index (.Values.config | default dict) "site-address")) -}}
{{- fail "other sites need the host and port at which they reach siteService: set config.site-address" -}}
{{- end -}}
{{- if (.Values.scheduler).enabled -}}
{{- if not (and .Values.catalog.existingSecret (.Values.adminService).enabled) -}}
{{- fail "the scheduler needs a site of nodes and its admin API: set catalog.existingSecret and adminService.enabled" -}}
{{- end -}}
{{- if not (and .Values.scheduler.image .Values.scheduler.existingSecret) -}}
{{- fail "the scheduler needs an image and an access key: set scheduler.image and scheduler.existingSecret" -}}
{{- end -}}
{{- end -}}
{{- if and .Values.ingress.enabled (not .Values.ingress.hosts) -}}
{{- fail "the ingress needs the name under which clients reach it: set ingress.hosts" -}}
{{- end -}}
{{- end -}}

{{- /*
Puts the pods on different machines, unless the values have their own podAntiAffinity. For pods with disks this is a
requirement, because the site counts each pod as a node that fails on its own.
*/ -}}
{{- define "copyset.affinity" -}}
{{- $affinity := deepCopy (.Values.affinity | default dict) -}}
{{- if and (gt (int .Values.replicaCount) 1) (not (hasKey $affinity "podAntiAffinity")) -}}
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
