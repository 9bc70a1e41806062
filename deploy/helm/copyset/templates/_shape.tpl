{{- /*
The shape of a release is its mode and its number of pods. A new release is a managed site of three pods. An installed
release must stay what it is. So where the values leave the shape open, these templates look at the cluster.
`helm template` sees no cluster.
*/ -}}

{{- define "copyset.keysSecret" -}}
{{ include "copyset.fullname" . }}-keys
{{- end -}}

{{- /* Returns the mode of the StatefulSet in the cluster, or nothing if there is none. */ -}}
{{- define "copyset.installedMode" -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (include "copyset.fullname" .) -}}
{{- $mode := "single" -}}
{{- range (first .spec.template.spec.containers).env -}}
{{- if eq .name "COPYSET_CATALOG" }}{{ $mode = "external" }}{{ end -}}
{{- if eq .name "COPYSET_NODE_PEERS" }}{{ $mode = "managed" }}{{ end -}}
{{- end -}}
{{- $mode -}}
{{- end -}}
{{- end -}}

{{- /* Returns `managed`, `external` or `single`. An uninstalled release has left its PVCs and its keys behind. */ -}}
{{- define "copyset.mode" -}}
{{- $claim := printf "data-%s-0" (include "copyset.fullname" .) -}}
{{- $namespace := .Release.Namespace -}}
{{- if .Values.mode -}}
{{- .Values.mode -}}
{{- else if .Values.catalog.existingSecret -}}
external
{{- else if include "copyset.installedMode" . -}}
{{- include "copyset.installedMode" . -}}
{{- else if lookup "v1" "Secret" $namespace (include "copyset.keysSecret" .) -}}
managed
{{- else if or (.Values.siteKey).existingSecret (gt (int .Values.replicaCount) 1) -}}
managed
{{- else if or .Values.replicaCount (lookup "v1" "PersistentVolumeClaim" $namespace $claim) -}}
single
{{- else -}}
managed
{{- end -}}
{{- end -}}

{{- define "copyset.replicas" -}}
{{- if .Values.replicaCount -}}
{{- .Values.replicaCount -}}
{{- else -}}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "copyset.fullname" .) -}}
{{- dig "spec" "replicas" 0 $installed | default (eq (include "copyset.mode" .) "managed" | ternary 3 1) -}}
{{- end -}}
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
