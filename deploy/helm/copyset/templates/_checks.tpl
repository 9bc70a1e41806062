{{- /* Rejects values that cannot work together. */ -}}
{{- define "copyset.check" -}}
{{- include "copyset.checkShape" . -}}
{{- include "copyset.checkKeys" . -}}
{{- include "copyset.checkServices" . -}}
{{- include "copyset.checkSetup" . -}}
{{- end -}}

{{- define "copyset.checkShape" -}}
{{- $mode := .Values.mode -}}
{{- $replicas := int (include "copyset.replicas" .) -}}
{{- if and (eq $mode "external") (not .Values.catalog.existingSecret) -}}
{{- fail "mode external needs the URL of the database: set catalog.existingSecret" -}}
{{- end -}}
{{- if and (ne $mode "external") .Values.catalog.existingSecret -}}
{{- fail (printf "mode %s uses no external database: set mode=external, after `copyset catalog migrate` if the store exists" $mode) -}}
{{- end -}}
{{- if and (gt $replicas 1) (eq $mode "single") -}}
{{- fail "a single server has one pod: to make it a site, upgrade with mode=managed and replicaCount=1, and raise replicaCount afterwards" -}}
{{- end -}}
{{- if and .Values.storage.urls (ne $mode "external") -}}
{{- fail "storage.urls leaves no disk for the metadata: set mode=external and catalog.existingSecret" -}}
{{- end -}}
{{- $volumes := len (.Values.storage.urls | default list) | default (mul $replicas .Values.storage.volumes) -}}
{{- if gt (int .Values.config.replicas) (int $volumes) -}}
{{- fail (printf "config.replicas asks for more copies than the %d volumes can hold: lower it, or add volumes" $volumes) -}}
{{- end -}}
{{- if and (eq $mode "managed") .Values.podDisruptionBudget.enabled -}}
{{- $budget := toString .Values.podDisruptionBudget.maxUnavailable -}}
{{- $pods := hasSuffix "%" $budget | ternary (div (add 99 (mul $replicas (trimSuffix "%" $budget))) 100) $budget -}}
{{- if gt (int $pods) (ge $replicas 5 | ternary 2 1) -}}
{{- fail "evictions could stop most members of etcd: lower podDisruptionBudget.maxUnavailable" -}}
{{- end -}}
{{- end -}}
{{- range $level := list "zone" "rack" -}}
{{- if and (get $.Values.topology (print $level "Label")) (hasKey $.Values.config $level) -}}
{{- fail (printf "topology.%sLabel and config.%s both name the %s: clear one" $level $level $level) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- define "copyset.checkKeys" -}}
{{- $mode := .Values.mode -}}
{{- if and (eq $mode "external") (not .Values.rootKey.existingSecret) -}}
{{- fail "the nodes of a site need the same root key: set rootKey.existingSecret" -}}
{{- end -}}
{{- if and (ne $mode "managed") (or .Values.siteKey.existingSecret .Values.tls.site) -}}
{{- fail (printf "mode %s has no site key and no authority: clear siteKey.existingSecret and tls.site" $mode) -}}
{{- end -}}
{{- if and .Values.tls.site .Values.tls.existingSecret -}}
{{- fail "tls.site and tls.existingSecret both give the S3 API a certificate: clear one" -}}
{{- end -}}
{{- if and .Values.tls.names (not (include "copyset.siteTls" .)) -}}
{{- fail "tls.names are for certificates that the site signs: set tls.site" -}}
{{- end -}}
{{- range $value, $option := dict "masterKey" "master-key-file" "backupKey" "backup-key-file" -}}
{{- if and (get $.Values $value | default dict).existingSecret (hasKey $.Values.config $option) -}}
{{- fail (printf "%s.existingSecret and config.%s both name the key: clear one" $value $option) -}}
{{- end -}}
{{- end -}}
{{- $hasBackupKey := or .Values.backupKey.existingSecret (hasKey .Values.config "backup-key-file") -}}
{{- range .Values.extraEnv }}{{ $hasBackupKey = or $hasBackupKey (eq .name "COPYSET_BACKUP_KEY_FILE") }}{{ end -}}
{{- if and (hasKey .Values.config "backup-url") (not $hasBackupKey) -}}
{{- fail "backups need a key: set backupKey.existingSecret" -}}
{{- end -}}
{{- end -}}

{{- define "copyset.checkServices" -}}
{{- $adminSecret := or .Values.adminService.tlsSecret .Values.tls.existingSecret -}}
{{- if and .Values.adminService.enabled (not (or $adminSecret (include "copyset.siteTls" .))) -}}
{{- fail "the admin API needs a certificate: set adminService.tlsSecret" -}}
{{- end -}}
{{- if and .Values.siteService.enabled (not (index .Values.config "site-address")) -}}
{{- fail "other sites need the host and port at which they reach siteService: set config.site-address" -}}
{{- end -}}
{{- range $name := list "service" "siteService" "adminService" -}}
{{- $service := get $.Values $name | default dict -}}
{{- if and (dig "enabled" true $service) $service.nodePort (eq (toString $service.type) "ClusterIP") -}}
{{- fail (printf "a Service of the type ClusterIP has no node port: change %s.type, or clear %s.nodePort" $name $name) -}}
{{- end -}}
{{- end -}}
{{- if .Values.scheduler.enabled -}}
{{- if or (eq .Values.mode "single") (not .Values.adminService.enabled) -}}
{{- fail "the scheduler needs a site of nodes and its admin API: use several pods, and set adminService.enabled" -}}
{{- end -}}
{{- if not (and .Values.scheduler.image (or .Values.scheduler.buckets .Values.scheduler.existingSecret)) -}}
{{- fail "the scheduler needs an image and the buckets of the data sets: set scheduler.image and scheduler.buckets" -}}
{{- end -}}
{{- if and (not .Values.scheduler.existingSecret) (or (not .Values.setup.enabled) (hasKey .Values.keys "scheduler")) -}}
{{- fail "the scheduler gets no key if setup.enabled is false or keys.scheduler is taken: set scheduler.existingSecret" -}}
{{- end -}}
{{- end -}}
{{- $policy := .Values.networkPolicy -}}
{{- if and .Values.hostNetwork (or $policy.enabled $policy.s3From $policy.adminFrom $policy.sitesFrom $policy.metricsFrom) -}}
{{- fail "a NetworkPolicy does not protect pods with hostNetwork: clear networkPolicy, and use the machines' firewall" -}}
{{- end -}}
{{- if and .Values.ingress.enabled (not .Values.ingress.hosts) -}}
{{- fail "the ingress needs the name under which clients reach it: set ingress.hosts" -}}
{{- end -}}
{{- end -}}

{{- define "copyset.checkSetup" -}}
{{- $release := include "copyset.release" . | fromYaml -}}
{{- if not .Values.setup.enabled -}}
{{- if or $release.buckets $release.keys $release.roles $release.fleet -}}
{{- fail "buckets, keys, roles and the fleet are created by the setup job: set setup.enabled" -}}
{{- end -}}
{{- if or $release.generated.siteKey $release.generated.rootKey -}}
{{- fail "without the setup job, nothing generates keys: set siteKey.existingSecret and rootKey.existingSecret" -}}
{{- end -}}
{{- end -}}
{{- if and .Values.fleet.enabled (not (and .Values.fleet.buckets .Values.fleet.budget)) -}}
{{- fail "the fleet needs buckets to cache, and disk space: set fleet.buckets and fleet.budget" -}}
{{- end -}}
{{- range $name, $bucket := .Values.buckets -}}
{{- if and $bucket.copies $bucket.erasure -}}
{{- fail (printf "buckets.%s has both copies and erasure: clear one" $name) -}}
{{- end -}}
{{- end -}}
{{- range $name, $key := .Values.keys -}}
{{- if and $key.useFleet (not $.Values.fleet.enabled) -}}
{{- fail (printf "keys.%s.useFleet needs a fleet: set fleet.enabled" $name) -}}
{{- end -}}
{{- end -}}
{{- range $name, $role := .Values.roles -}}
{{- if and (hasKey $role "serviceAccounts") (or $role.groups $role.subjects $role.issuer) -}}
{{- fail (printf "roles.%s can trust only one issuer: give the serviceAccounts a role of their own" $name) -}}
{{- end -}}
{{- end -}}
{{- end -}}
