#!/usr/bin/env bash
# Usage: with-packages.sh COMMAND...
# As root on Debian, this script installs the packages that tests need. Then it runs the command.
set -euo pipefail

wanted_packages() {
  grep -v '^#' "$(dirname "$0")/packages.txt" | awk '{print $1}'
}

missing_packages() {
  wanted_packages | while read -r name; do
    dpkg-query -W -f '${Status}' "$name" 2>/dev/null | grep -q 'ok installed' || echo "$name"
  done
}

# Tells the tests which packages could not be installed. Any other missing client is a failure.
install_packages() {
  command -v apt-get >/dev/null && [ "$(id -u)" = 0 ] || return 0
  local missing
  missing=$(missing_packages)
  [ -n "$missing" ] || return 0
  export DEBIAN_FRONTEND=noninteractive
  { apt-get update -q && apt-get install -q -y --no-install-recommends $missing; } >&2 && return 0
  echo "Could not install all of:" $missing "- the tests that need them are skipped" >&2
  COPYSET_ABSENT_PACKAGES=$(missing_packages | tr '\n' ' ')
  export COPYSET_ABSENT_PACKAGES
}

install_packages
exec "$@"
