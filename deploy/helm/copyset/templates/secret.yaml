{{- $hasOwnKeys := and .Values.rootKey.existingSecret (.Values.siteKey).existingSecret -}}
{{- if and (eq (include "copyset.mode" .) "managed") (not $hasOwnKeys) -}}
{{- $name := include "copyset.keysSecret" . -}}
{{- $kept := dig "data" dict (lookup "v1" "Secret" .Release.Namespace $name) -}}
# An empty pod founds or joins the site with these keys. Like the PVCs, they outlive the release.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "copyset.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
data:
  siteKey: {{ $kept.siteKey | default (randAlphaNum 43 | b64enc) }}
  accessKeyId: {{ $kept.accessKeyId | default (randAlphaNum 20 | upper | b64enc) }}
  secretAccessKey: {{ $kept.secretAccessKey | default (randAlphaNum 40 | b64enc) }}
{{- end }}
