{{- /* Kubernetes accepts a StatefulSet with a longer name, but cannot create its pods. */ -}}
{{- define "copyset.fullname" -}}
{{- if .Values.fullnameOverride -}}
{{- .Values.fullnameOverride | trunc 52 | trimSuffix "-" -}}
{{- else -}}
{{- $name := default .Chart.Name .Values.nameOverride -}}
{{- (contains $name .Release.Name | ternary .Release.Name (printf "%s-%s" .Release.Name $name)) | trunc 52 | trimSuffix "-" -}}
{{- end -}}
{{- end -}}

{{- define "copyset.keysSecret" -}}
{{ include "copyset.fullname" . }}-keys
{{- end -}}

{{- define "copyset.fleetName" -}}
{{ include "copyset.fullname" . | trunc 48 | trimSuffix "-" }}-fleet
{{- end -}}

{{- define "copyset.replicas" -}}
{{- .Values.replicaCount | default (eq .Values.mode "single" | ternary 1 3) -}}
{{- end -}}

{{- /* The name of a pod, followed by this domain, leads to that pod wherever it runs. */ -}}
{{- define "copyset.podDomain" -}}
{{ include "copyset.fullname" . }}-pods.{{ .Release.Namespace }}.svc
{{- end -}}

{{- define "copyset.peers" -}}
{{- range $at := until (int (include "copyset.replicas" .)) -}}
{{ if $at }},{{ end }}{{ include "copyset.fullname" $ }}-{{ $at }}.{{ include "copyset.podDomain" $ }}:9001
{{- end -}}
{{- end -}}

{{- define "copyset.endpoint" -}}
{{- $scheme := or .Values.tls.existingSecret .Values.tls.site | empty | ternary "http" "https" -}}
{{- $service := printf "%s://%s.%s.svc:%v" $scheme (include "copyset.fullname" .) .Release.Namespace .Values.service.port -}}
{{- .Values.setup.endpoint | default $service -}}
{{- end -}}

{{- /* The option `tls`. A managed site signs a certificate for its admin Service if the values give it none. */ -}}
{{- define "copyset.siteTls" -}}
{{- if .Values.tls.site -}}
site
{{- else if and (eq .Values.mode "managed") .Values.adminService.enabled (not (or .Values.adminService.tlsSecret .Values.tls.existingSecret)) -}}
site-admin
{{- end -}}
{{- end -}}

{{- /* The Node.js of the image. */ -}}
{{- define "copyset.node" -}}
/usr/lib/copyset/node_modules/node/bin/node
{{- end -}}

{{- /* Kubernetes takes a limit without a request for both, so the default applies only if neither is set. */ -}}
{{- define "copyset.resources" -}}
{{- $resources := deepCopy (.Values.resources | default dict) -}}
{{- if not ($resources.limits).memory -}}
{{- $_ := merge $resources (dict "requests" (dict "memory" (eq .Values.mode "managed" | ternary "12Gi" "4Gi"))) -}}
{{- end -}}
{{- toYaml $resources -}}
{{- end -}}

{{- define "copyset.selector" -}}
app.kubernetes.io/name: {{ default .Chart.Name .Values.nameOverride }}
app.kubernetes.io/instance: {{ quote .Release.Name }}
{{- end -}}

{{- /* The members have another name, so that the Services and the disruption budget of the store do not select them. */ -}}
{{- define "copyset.fleetSelector" -}}
app.kubernetes.io/name: copyset-fleet
app.kubernetes.io/instance: {{ quote .Release.Name }}
{{- end -}}

{{- define "copyset.hasNetworkPolicy" -}}
{{- $policy := .Values.networkPolicy -}}
{{- if kindIs "bool" $policy.enabled | ternary $policy.enabled (eq .Values.mode "managed") }}true{{ end -}}
{{- end -}}

{{- /* Flux appends +COMMIT to the version. A label cannot contain a plus, and a new label would restart all pods. */ -}}
{{- define "copyset.labels" -}}
{{ include "copyset.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name (splitList "+" .Chart.Version | first) }}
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
{{- if and (ne .Values.mode "single") (not (hasKey $affinity "podAntiAffinity")) -}}
{{- $pods := dict "matchLabels" (include "copyset.selector" . | fromYaml) -}}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" $pods -}}
{{- $required := dict "requiredDuringSchedulingIgnoredDuringExecution" (list $term) -}}
{{- $preferred := dict "preferredDuringSchedulingIgnoredDuringExecution" (list (dict "weight" 100 "podAffinityTerm" $term)) -}}
{{- $_ := set $affinity "podAntiAffinity" (empty .Values.storage.urls | ternary $required $preferred) -}}
{{- end -}}
{{- with $affinity }}{{ toYaml . }}{{ end -}}
{{- end -}}

{{- define "copyset.claims" -}}
{{- $storage := .Values.storage -}}
{{- if not $storage.urls }}
{{ include "copyset.claim" (dict "name" "data" "claim" $storage.data "accessModes" $storage.accessModes) }}
{{- range $at := until (int $storage.volumes) }}
{{ include "copyset.claim" (dict "name" (printf "volume-%d" (add1 $at)) "claim" $storage "accessModes" $storage.accessModes) }}
{{- end }}
{{- end }}
{{- end -}}

{{- define "copyset.claim" -}}
- apiVersion: v1
  kind: PersistentVolumeClaim
  metadata:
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
