#!/usr/bin/env bash
# Serves the names of Services and pods with dnsmasq, because tests cannot pull CoreDNS: dns.sh FOLDER ADDRESS
folder=$1 address=$2
kubectl=("${KUBECTL:-kubectl}" --kubeconfig "$folder/kubeconfig")
line='{.status.podIP} {.spec.hostname}.{.spec.subdomain}.{.metadata.namespace}.svc.cluster.local{"\n"}'
service='{.spec.clusterIP} {.metadata.name}.{.metadata.namespace}.svc.cluster.local{"\n"}'
touch "$folder/hosts"
dnsmasq --no-daemon --conf-file=/dev/null --no-resolv --no-hosts --local='/#/' --addn-hosts="$folder/hosts" \
  --bind-interfaces --listen-address="$address" &
server=$!
"${kubectl[@]}" get pods --watch -o name | while read -r _; do
  "${kubectl[@]}" get pods -o "jsonpath={range .items[?(@.status.podIP)]}$line{end}" >"$folder/hosts.new"
  "${kubectl[@]}" get services -o "jsonpath={range .items[*]}$service{end}" | grep -v ^None >>"$folder/hosts.new"
  mv "$folder/hosts.new" "$folder/hosts"
  kill -HUP $server
done
# The watch ends when the API server does.
kill $server
