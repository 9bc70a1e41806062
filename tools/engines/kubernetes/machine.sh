#!/usr/bin/env bash
# Manages the machine `nodeNUMBER` from inside the namespaces of start.sh: machine.sh FOLDER add|kill NUMBER
# A machine has its own processes, network, /run, /var/log and /var/lib. It imports the images in FOLDER/images.
set -euo pipefail
folder=$1 action=$2 number=$3
. "$(dirname "$0")/common.sh"
name=node$number most_machines=60 cores=16
address_of() { echo "198.18.0.$((10 + $1))"; }
pods_of() { echo "198.18.$((64 + $1)).0/24"; }
address=$(address_of "$number")
mkdir -p "$folder/machines/$name"
cd "$folder/machines/$name"

add_machine() {
  # A machine that was killed has left the files that show how far it has started.
  rm -f isolated kubelet.log
  setsid --fork "$scripts/machine.sh" "$folder" boot "$number" >boot.log 2>&1 </dev/null
  until_true 30 test -e isolated
  ip link add "$name" master switch up type veth peer name eth0 netns "$(cat pid)"
  ip route replace "$(pods_of "$number")" via "$address"
  # Tests reach Services through the living machine with the lowest number.
  ip route add $services via "$address" metric "$number"
  until_true 300 test -e kubelet.log
  until_true 120 kubectl wait --for=condition=Ready "node/$name"
}

# The network goes first, so that the machine closes no connection, as in a power failure.
kill_machine() {
  ip route del $services via "$address"
  ip link del "$name"
  kill -KILL "$(cat pid)"
  rm pid
}

mount_files() {
  mkdir -p lib log
  mount -n --bind lib /var/lib
  mount -n --bind log /var/log
  mount -n -t tmpfs tmpfs /run
  # The kubelet would change these settings for the whole computer.
  for setting in vm/{overcommit_memory,panic_on_oom} kernel/{panic,panic_on_oops,keys/root_maxkeys,keys/root_maxbytes}; do
    cat "/proc/sys/$setting" >"/run/${setting##*/}"
    mount --bind "/run/${setting##*/}" "/proc/sys/$setting"
  done
  # The kubelet sees the memory and cores of a server, so that pods fit with their default requests.
  sed 's/^MemTotal:.*/MemTotal: 268435456 kB/' /proc/meminfo >/run/meminfo
  mount --bind /run/meminfo /proc/meminfo
  local system=/sys/devices/system
  mount -t tmpfs tmpfs $system
  for core in $(seq 0 $((cores - 1))); do
    mkdir -p "$system/cpu/cpu$core/topology"
    echo "$core" >"$system/cpu/cpu$core/topology/core_id"
    echo 0 >"$system/cpu/cpu$core/topology/physical_package_id"
  done
  echo "0-$((cores - 1))" >$system/cpu/online
  # All mounts were made private before, so they are shared only with this machine's containers.
  mount --make-rshared /
}

connect() {
  hostname "$name"
  ip link set lo up
  until_true 30 ip link set eth0 up
  ip addr add "$address/24" dev eth0
  ip route add default via $control
  for other in $(seq $most_machines); do
    [ "$other" = "$number" ] || ip route add "$(pods_of "$other")" via "$(address_of "$other")"
  done
  sysctl -qw net.ipv4.ip_forward=1 net.ipv4.conf.{all,eth0}.send_redirects=0
}

start_containerd() {
  mkdir -p cni
  cat >containerd.toml <<END
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt"]
[grpc]
address = '$PWD/containerd.sock'
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:1"
restrict_oom_score_adj = true
stats_collect_period = 600
[plugins."io.containerd.grpc.v1.cri".cni]
bin_dir = '/usr/lib/cni'
conf_dir = '$PWD/cni'
END
  cat >cni/10.conflist <<END
{"cniVersion": "0.4.0", "name": "pods", "plugins": [
  {"type": "ptp", "ipam": {"type": "host-local", "subnet": "$(pods_of "$number")", "routes": [{"dst": "0.0.0.0/0"}]}},
  {"type": "portmap", "capabilities": {"portMappings": true}}]}
END
  background containerd -c containerd.toml
  for image in "$folder"/images/*.tar; do
    until_true 60 ctr -a containerd.sock -n k8s.io images import "$image"
  done
}

start_kubelet() {
  cat >kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
address: $address
healthzPort: 0
clusterDNS: [$control]
clusterDomain: cluster.local
resolvConf: ""
failCgroupV1: false
containerRuntimeEndpoint: unix://$PWD/containerd.sock
cgroupDriver: cgroupfs
cgroupsPerQOS: false
enforceNodeAllocatable: []
failSwapOn: false
authentication: { anonymous: { enabled: true }, webhook: { enabled: false } }
authorization: { mode: AlwaysAllow }
evictionHard: { memory.available: 100Mi }
imageGCHighThresholdPercent: 100
maxOpenFiles: 10000
makeIPTablesUtilChains: false
volumePluginDir: /var/lib/plugins
END
  background kubelet --config kubelet.yaml --kubeconfig "$KUBECONFIG" --node-ip="$address" --oom-score-adj=0 \
    --housekeeping-interval=60s
  until_true 120 kubectl get "node/$name"
  background kube-proxy --kubeconfig "$KUBECONFIG" --proxy-mode=iptables --cluster-cidr=198.18.64.0/18 \
    --conntrack-max-per-core=0 --conntrack-tcp-timeout-established=0 --conntrack-tcp-timeout-close-wait=0 \
    --oom-score-adj=0
}

boot_machine() {
  isolate "$folder" boot "$number"
  touch isolated
  mount_files
  connect
  start_containerd
  start_kubelet
  wait
}

"${action}_machine"
