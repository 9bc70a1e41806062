{{- /* The configuration file of the pods. They restart when it changes. */ -}}
{{- define "copyset.config" -}}
{{- if .Values.storage.urls }}
volumes: {{- toYaml .Values.storage.urls | nindent 2 }}
{{- else }}
volumes:
  {{- range $at := until (int .Values.storage.volumes) }}
  - /volumes/v{{ add1 $at }}/copyset
  {{- end }}
{{- end }}
{{- if .Values.tls.existingSecret }}
tls-cert: /etc/copyset/tls/tls.crt
tls-key: /etc/copyset/tls/tls.key
{{- end }}
{{- if include "copyset.siteTls" . }}
tls: {{ include "copyset.siteTls" . }}
tls-names:
  {{- range list (include "copyset.fullname" .) (print (include "copyset.fullname" .) "-admin") }}
  - {{ . }}
  - {{ . }}.{{ $.Release.Namespace }}
  - {{ . }}.{{ $.Release.Namespace }}.svc
  - {{ . }}.{{ $.Release.Namespace }}.svc.cluster.local
  {{- end }}
  {{- range .Values.tls.names }}
  - {{ quote . }}
  {{- end }}
{{- end }}
{{- if .Values.masterKey.existingSecret }}
master-key-file: /etc/copyset/master-key/key
{{- end }}
{{- if .Values.backupKey.existingSecret }}
backup-key-file: /etc/copyset/backup-key/key
{{- end }}
{{- if not (or .Values.adminService.enabled (hasKey .Values.config "admin-listen")) }}
admin-listen: 127.0.0.1:9003
{{- end }}
{{- if and .Values.ingress.enabled (not (hasKey .Values.config "s3-url")) }}
s3-url: {{ if .Values.ingress.tls }}https{{ else }}http{{ end }}://{{ first .Values.ingress.hosts }}
{{- end }}
{{- with .Values.config }}
{{- toYaml . | nindent 0 }}
{{- end }}
{{- end -}}
