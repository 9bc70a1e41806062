# Kubernetes stops the server when this script ends: before-stop.sh SECONDS SERVICE-OF-THE-PODS
seconds=$1 service=$2

# The second name shows that DNS works.
is_uninstalled() {
  ! getent hosts "$service" && getent hosts kubernetes.default.svc && sleep 2 && ! getent hosts "$service"
}

# The node keeps serving until the other nodes have all their copies. It does not wait if it is the only pod, or if
# the release was uninstalled. Without --force, one bucket with a single copy would end the wait for all.
if ! grep -qx 1 /chart/pods; then
  copyset node wait --force --timeout "${seconds}s" 2>&1 | tee /proc/1/fd/2 &
  while kill -0 $! && ! is_uninstalled; do sleep 1; done
fi >/dev/null 2>&1

# In this time, the Service stops sending clients here.
sleep 5
