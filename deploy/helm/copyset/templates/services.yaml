{{- $name := include "copyset.fullname" . -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "copyset.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  {{- with .Values.service.trafficDistribution }}
  trafficDistribution: {{ . }}
  {{- end }}
  selector: {{- include "copyset.selector" . | nindent 4 }}
  ports:
    - name: s3
      port: {{ .Values.service.port }}
      targetPort: s3
      {{- with .Values.service.nodePort }}
      nodePort: {{ . }}
      {{- end }}
{{- if .Values.siteService.enabled }}
---
# Other sites call any pod here. The pods end the TLS connections themselves.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-sites
  labels: {{- include "copyset.labels" . | nindent 4 }}
  {{- with .Values.siteService.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.siteService.type }}
  selector: {{- include "copyset.selector" . | nindent 4 }}
  ports:
    - name: sites
      port: {{ .Values.siteService.port }}
      targetPort: sites
      {{- with .Values.siteService.nodePort }}
      nodePort: {{ . }}
      {{- end }}
{{- end }}
{{- if .Values.adminService.enabled }}
---
# The admin API and the web console of any pod. The pods end the TLS connections themselves.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-admin
  labels: {{- include "copyset.labels" . | nindent 4 }}
  {{- with .Values.adminService.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.adminService.type }}
  selector: {{- include "copyset.selector" . | nindent 4 }}
  ports:
    - name: admin
      port: {{ .Values.adminService.port }}
      targetPort: admin
      {{- with .Values.adminService.nodePort }}
      nodePort: {{ . }}
      {{- end }}
{{- end }}
---
# The names of the pods, and the targets of the ServiceMonitor.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-pods
  labels:
    {{- include "copyset.labels" . | nindent 4 }}
    app.kubernetes.io/component: pods
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "copyset.selector" . | nindent 4 }}
  ports:
    - { name: metrics, port: 9101, targetPort: metrics }
