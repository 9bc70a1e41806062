#!/usr/bin/env bash
# Usage: with-packages.sh COMMAND...
# As root on Debian, this script installs the packages that tests need. Then it builds etcd and runs the command.
set -euo pipefail

missing_packages() {
  awk '!/^#/ {print $1}' "$(dirname "$0")/packages.txt" | while read -r name; do
    dpkg-query -W -f '${Status}' "$name" 2>/dev/null | grep -q 'ok installed' || echo "$name"
  done
}

# A failure ends the run. Otherwise the tests of the engines would be skipped, and the run would pass without them.
install_packages() {
  command -v apt-get >/dev/null && [ "$(id -u)" = 0 ] || return 0
  local missing
  missing=$(missing_packages)
  [ -n "$missing" ] || return 0
  export DEBIAN_FRONTEND=noninteractive
  { apt-get update -q && apt-get install -q -y --no-install-recommends $missing; } >&2 && return 0
  echo "These packages could not be installed:" $missing >&2
  echo "To skip the tests that need them, run: $*" >&2
  return 1
}

install_packages "$@"
# The first build takes all cores, so it would disturb the tests that run meanwhile.
"$(dirname "$0")/../../deploy/etcd/build.sh" >/dev/null
exec "$@"
