# Uses every value of the Helm chart that fits two nodes without disks, and volumes at an S3 endpoint.
mode: external
replicaCount: 2
buckets: {models: {}, runs: {copies: 1, quota: 1TiB, versioning: true}}
keys: {trainer: {read: [models], write: [runs], useFleet: true}}
roles: {pods: {read: [models], serviceAccounts: ["ml:*"]}, admins: {admin: full, groups: [admins]}}
setup: {endpoint: "https://s3.example.com", podAnnotations: {a: b}}
prometheusRule: {enabled: true, labels: {release: prometheus}}
dashboard: {enabled: true}
imagePullSecrets: [{name: registry}]
catalog: {existingSecret: catalog}
rootKey: {existingSecret: root}
masterKey: {existingSecret: keys, key: master}
backupKey: {existingSecret: keys, key: backup}
networkPolicy: {enabled: true, s3From: [{podSelector: {}}]}
safeStopSeconds: 600
tls: {existingSecret: tls}
storage:
  urls: ["s3://copyset/v1?endpoint=https://ceph1:7480&credentials=/etc/copyset/ceph/credentials"]
topology: {zoneLabel: topology.kubernetes.io/zone, rackLabel: example.com/rack}
config: {memory-bytes: 4GiB, site-address: "sites.example.com:9002"}
siteService: {enabled: true, type: NodePort, nodePort: 30902, annotations: {a: b}}
adminService: {enabled: true, tlsSecret: admin-tls, type: NodePort, nodePort: 30903, annotations: {a: b}}
service: {type: NodePort, nodePort: 30900, annotations: {a: b}}
scheduler: {enabled: true, image: "kube-scheduler:v1.34.1", existingSecret: scheduler, weight: 3}
fleet:
  enabled: true
  buckets: [models]
  budget: 500GiB
  hostPath: /mnt/nvme
  tlsSecret: fleet-tls
  nodeSelector: {gpu: "true"}
  tolerations: [{key: nvidia.com/gpu, operator: Exists}]
  extraEnv: [{name: COPYSET_MEMORY_BYTES, value: 1GiB}]
ingress: {enabled: true, className: nginx, hosts: [s3.example.com], tls: [{secretName: s, hosts: [s3.example.com]}]}
serviceMonitor: {enabled: true, labels: {release: prometheus}}
serviceAccount: {annotations: {a: b}}
nodeSelector: {disk: fast}
tolerations: [{key: storage, operator: Exists}]
topologySpreadConstraints: [{maxSkew: 1, topologyKey: zone, whenUnsatisfiable: ScheduleAnyway}]
priorityClassName: high
podAnnotations: {a: b}
podLabels: {team: storage}
extraEnv: [{name: NODE_OPTIONS, value: "--max-old-space-size=4096"}]
extraVolumes: [{name: ceph, secret: {secretName: ceph}}]
extraVolumeMounts: [{name: ceph, mountPath: /etc/copyset/ceph, readOnly: true}]
