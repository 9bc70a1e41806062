#!/usr/bin/env bash
# Runs a Kubernetes control plane until its standard input ends, and prints a line when it is ready: start.sh FOLDER
# machine.sh adds machines. The programs of Kubernetes must be in PATH. The cluster also needs the Debian packages
# containerd, runc, containernetworking-plugins, etcd-server, iptables, gcc and dnsmasq-base.
set -euo pipefail
folder=$1
. "$(dirname "$0")/common.sh"
cd "$folder"
isolate "$@"
mkdir -p images machines pause

ip link set lo up
ip link add switch address 02:00:00:00:00:01 type bridge
ip addr add $control/24 dev switch
ip link set switch up

api=kubernetes.default.svc
openssl genrsa -out accounts.key 2048 2>/dev/null
openssl req -x509 -newkey rsa:2048 -nodes -keyout api.key -out api.crt -subj /CN=kubernetes \
  -addext "subjectAltName=IP:$control,IP:10.96.0.1,DNS:$api,DNS:$api.cluster.local" 2>/dev/null
echo 'admin-token,admin,1,system:masters' >tokens.csv
cat >kubeconfig <<END
apiVersion: v1
kind: Config
clusters: [{ name: c, cluster: { server: "https://$control:6443", certificate-authority: "$folder/api.crt" } }]
users: [{ name: u, user: { token: admin-token } }]
contexts: [{ name: x, context: { cluster: c, user: u } }]
current-context: x
END

etcd=http://$control:2379
background etcd --data-dir etcd --unsafe-no-fsync --listen-client-urls $etcd --advertise-client-urls $etcd
background kube-apiserver --etcd-servers=$etcd --advertise-address=$control --secure-port=6443 \
  --tls-cert-file=api.crt --tls-private-key-file=api.key --service-cluster-ip-range=$services \
  --token-auth-file=tokens.csv --authorization-mode=RBAC --service-account-issuer=https://$api.cluster.local \
  --service-account-key-file=accounts.key --service-account-signing-key-file=accounts.key \
  --kubelet-preferred-address-types=InternalIP --enable-priority-and-fairness=false

# This image holds the namespaces of a pod.
echo 'int pause(void); int main() { for (;;) pause(); }' | cc -static -x c -o pause/pause -
python3 "$scripts/image.py" localhost/pause:1 pause '["/pause"]' images/pause.tar

until_true 120 kubectl get --raw /readyz
background kube-controller-manager --kubeconfig kubeconfig --secure-port=0 --leader-elect=false \
  --service-account-private-key-file accounts.key --root-ca-file api.crt --flex-volume-plugin-dir "$folder/plugins"
background kube-scheduler --kubeconfig kubeconfig --secure-port=0 --leader-elect=false
touch hosts
background dnsmasq --no-daemon --conf-file=/dev/null --no-resolv --no-hosts --local='/#/' \
  --addn-hosts="$folder/hosts" --bind-interfaces --listen-address=$control
NODE_EXTRA_CA_CERTS=api.crt background node "$scripts/add-ons.ts" https://$control:6443 $!
until_true 60 kubectl get serviceaccount/default storageclass/local
echo ready
cat >/dev/null
