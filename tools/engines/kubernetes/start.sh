#!/usr/bin/env bash
# Starts Kubernetes with one real node in a network namespace of its own: start.sh FOLDER PROGRAMS NAMESPACE
# Also needs the Debian packages containerd, runc, containernetworking-plugins, etcd-server, iptables, gcc
# and dnsmasq-base.
set -euo pipefail
folder=$1 programs=$2 namespace=$3
address=198.18.0.11
etcd=http://$address:2379
kubeconfig=$folder/kubeconfig
umask 022
mkdir -p "$folder"/{cni,pause,log}
chmod 700 "$folder"

run() { # NAME COMMAND...: in the background
  local name=$1
  shift
  setsid nsenter --net=/run/netns/"$namespace" "$@" >"$folder/log/$name" 2>&1 </dev/null &
  echo $! >"$folder/$name.pid"
}
kubectl() { nsenter --net=/run/netns/"$namespace" "${KUBECTL:-kubectl}" --kubeconfig "$kubeconfig" "$@"; }
until_true() { # SECONDS COMMAND...
  local end=$((SECONDS + $1))
  shift
  until "$@" >/dev/null 2>&1; do
    [ $SECONDS -lt $end ] || { echo "timeout: $*" >&2; return 1; }
    sleep 0.5
  done
}

ip netns add "$namespace"
ip -n "$namespace" link set lo up
ip -n "$namespace" link add node0 type bridge
ip -n "$namespace" addr add $address/24 dev node0
ip -n "$namespace" link set node0 up
ip -n "$namespace" route add default via $address
nsenter --net=/run/netns/"$namespace" sysctl -qw net.ipv4.ip_forward=1 net.ipv4.conf.all.route_localnet=1

openssl genrsa -out "$folder/sa.key" 2048 2>/dev/null
echo 'admin-token,admin,1,system:masters' >"$folder/tokens.csv"
cat >"$kubeconfig" <<END
apiVersion: v1
kind: Config
clusters: [{ name: c, cluster: { server: "https://$address:6443", insecure-skip-tls-verify: true } }]
users: [{ name: u, user: { token: admin-token } }]
contexts: [{ name: x, context: { cluster: c, user: u } }]
current-context: x
END

run etcd etcd --data-dir "$folder/etcd" --listen-client-urls $etcd --advertise-client-urls $etcd \
  --listen-peer-urls http://$address:2380 --initial-advertise-peer-urls http://$address:2380 --initial-cluster default=http://$address:2380
run apiserver "$programs/kube-apiserver" --etcd-servers=$etcd --advertise-address=$address --secure-port=6443 \
  --cert-dir="$folder/certs" --service-cluster-ip-range=10.96.0.0/24 --token-auth-file="$folder/tokens.csv" \
  --authorization-mode=RBAC --service-account-issuer=https://localhost --service-account-key-file="$folder/sa.key" \
  --service-account-signing-key-file="$folder/sa.key" --kubelet-preferred-address-types=InternalIP
until_true 120 kubectl get --raw /readyz
run controllers "$programs/kube-controller-manager" --kubeconfig "$kubeconfig" --cert-dir "$folder/cm" --leader-elect=false \
  --service-account-private-key-file "$folder/sa.key" --root-ca-file "$folder/certs/apiserver.crt" --use-service-account-credentials=false
run scheduler "$programs/kube-scheduler" --kubeconfig "$kubeconfig" --cert-dir "$folder/sched" --leader-elect=false
run dns "$(dirname "$0")/dns.sh" "$folder" $address

# The runtime, and the image that holds the namespaces of a pod.
cat >"$folder/containerd.toml" <<END
version = 2
root = '$folder/containerd/root'
state = '$folder/containerd/state'
[grpc]
address = '$folder/containerd.sock'
[ttrpc]
address = '$folder/containerd-ttrpc.sock'
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:1"
restrict_oom_score_adj = true
stream_server_address = "127.0.0.1"
[plugins."io.containerd.grpc.v1.cri".cni]
bin_dir = '/usr/lib/cni'
conf_dir = '$folder/cni'
END
cat >"$folder/cni/10.conflist" <<END
{"cniVersion": "0.4.0", "name": "pods", "plugins": [{"type": "bridge", "bridge": "cni0", "isGateway": true, "hairpinMode": true,
  "ipam": {"type": "host-local", "dataDir": "$folder/ipam", "ranges": [[{"subnet": "198.18.64.0/24"}]], "routes": [{"dst": "0.0.0.0/0"}]}}]}
END
run containerd containerd -c "$folder/containerd.toml"
echo 'int pause(void); int main() { for (;;) pause(); }' >"$folder/pause.c"
cc -static -o "$folder/pause/pause" "$folder/pause.c"
python3 "$(dirname "$0")/image.py" localhost/pause:1 "$folder/pause" '["/pause"]' "$folder/pause.tar"
until_true 30 ctr -a "$folder/containerd.sock" -n k8s.io images import "$folder/pause.tar"

cat >"$folder/kubelet.yaml" <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
address: $address
healthzPort: 0
clusterDNS: [$address]
clusterDomain: cluster.local
resolvConf: ""
failCgroupV1: false
containerRuntimeEndpoint: unix://$folder/containerd.sock
cgroupDriver: cgroupfs
cgroupsPerQOS: false
enforceNodeAllocatable: []
failSwapOn: false
authentication: { anonymous: { enabled: true }, webhook: { enabled: false } }
authorization: { mode: AlwaysAllow }
evictionHard: { memory.available: 100Mi, nodefs.available: "1%", imagefs.available: "1%" }
imageGCHighThresholdPercent: 100
maxOpenFiles: 10000
makeIPTablesUtilChains: false
volumePluginDir: $folder/plugins
END
run kubelet "$programs/kubelet" --config "$folder/kubelet.yaml" --kubeconfig "$kubeconfig" --root-dir "$folder/kubelet" \
  --cert-dir "$folder/pki" --hostname-override=node1 --node-ip=$address --oom-score-adj=0
run proxy "$programs/kube-proxy" --kubeconfig "$kubeconfig" --hostname-override=node1 --proxy-mode=iptables \
  --conntrack-max-per-core=0 --conntrack-tcp-timeout-established=0 --conntrack-tcp-timeout-close-wait=0 --oom-score-adj=0
until_true 120 kubectl wait --for=condition=Ready node/node1 --timeout=1s
until_true 60 kubectl get serviceaccount default
