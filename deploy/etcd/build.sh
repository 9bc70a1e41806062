#!/usr/bin/env bash
# Builds the etcd that the packages carry and the tests use, unless it is up to date, and prints its folder. The folder
# has bin/etcd, bin/etcdutl and licenses/. go.mod and go.sum pin the sources. It needs Go, or micromamba to install Go.
set -euo pipefail
cd "$(dirname "$0")"
tools=$(cd ../.. && pwd)/.tools
folder=$tools/etcd
recipe=$(cat build.sh go.mod go.sum | sha256sum)

find_go() {
  if go list -m >/dev/null 2>&1; then return; fi
  local version
  version=$(awk '$1 == "go" {print $2}' go.mod)
  if ! command -v micromamba >/dev/null; then
    echo "Building etcd needs Go $version or later. Install Go or micromamba."
    return 1
  fi
  micromamba create --yes --quiet --prefix "$tools/go" --channel conda-forge "go-nocgo>=$version"
  PATH=$tools/go/bin:$PATH
}

# The modules of golang.org/x have the same license as Go's standard library.
copy_licenses() {
  go list -deps -f '{{with .Module}}{{.Path}} {{.Dir}}{{end}}' go.etcd.io/etcd/server/v3 | sort -u |
    while read -r module source; do
      find "$source" -maxdepth 1 -type f \( -iname 'licen[cs]e*' -o -iname 'notice*' -o -iname 'copying*' \) \
        -exec install -D --mode=644 --target-directory="$folder/licenses/$module" {} +
      [ -d "$folder/licenses/$module" ] || { echo "The module $module has no license file." && exit 1; }
    done
}

build() {
  echo 'Building etcd. This takes about two minutes.'
  export CGO_ENABLED=0
  find_go
  rm -rf "$folder"
  go build -trimpath -ldflags '-s -w' -o "$folder/bin/etcd" go.etcd.io/etcd/server/v3
  go build -trimpath -ldflags '-s -w' -o "$folder/bin/etcdutl" go.etcd.io/etcd/etcdutl/v3
  copy_licenses
  echo "$recipe" >"$folder/complete"
}

umask 022
mkdir -p "$tools"
exec 9>"$folder.lock"
flock 9
if [ "$(cat "$folder/complete" 2>/dev/null)" != "$recipe" ]; then build >&2; fi
echo "$folder"
