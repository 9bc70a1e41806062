# The functions and addresses that start.sh and machine.sh share. Both set `folder` to the folder of the cluster.
scripts=$(dirname "$(realpath "$0")")
control=198.18.0.1 services=10.96.0.0/24
export KUBECONFIG=$folder/kubeconfig KUBECACHEDIR=$folder/cache
# The programs of Kubernetes collect garbage less often, which leaves more CPU time for the pods.
export GOGC=400
umask 022

background() { # PROGRAM ARGUMENT...
  "$@" >"$(basename "$1").log" 2>&1 </dev/null &
}

until_true() { # SECONDS COMMAND...
  local end=$((SECONDS + $1))
  shift
  until "$@" >/dev/null 2>&1; do
    [ $SECONDS -lt $end ] || { echo "timeout: $*" >&2; return 1; }
    sleep 1
  done
}

# Runs this script again as the first process of new namespaces. When that process or the one in the file `pid` ends,
# the kernel removes all processes, mounts and network devices in them.
isolate() { # ARGUMENT...
  [ $$ != 1 ] || return 0
  echo $$ >pid
  exec unshare --mount --propagation private --net --uts --pid --mount-proc --kill-child "$scripts/${0##*/}" "$@"
}
