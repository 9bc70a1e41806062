# Uses every value of the Helm chart: two nodes without disks, and volumes at an S3 endpoint.
replicaCount: 2
imagePullSecrets: [{name: registry}]
catalog: {existingSecret: catalog}
rootKey: {existingSecret: root}
tls: {existingSecret: tls}
storage:
  urls: ["s3://copyset/v1?endpoint=https://ceph1:7480&credentials=/etc/copyset/ceph/credentials"]
topology: {zoneLabel: topology.kubernetes.io/zone, rackLabel: example.com/rack}
config: {memory-bytes: 4GiB, site-address: "sites.example.com:9002"}
siteService: {enabled: true, type: NodePort, nodePort: 30902, annotations: {a: b}}
adminService: {enabled: true, tlsSecret: admin-tls, type: NodePort, nodePort: 30903, annotations: {a: b}}
service: {type: NodePort, nodePort: 30900, annotations: {a: b}}
scheduler: {enabled: true, image: "kube-scheduler:v1.34.1", existingSecret: scheduler, weight: 3}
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
