#!/usr/bin/env bash
# Builds the etcd that the packages carry and the tests use, unless it is up to date, and prints its folder. The folder
# has bin/etcd, bin/etcdutl and licenses/. go.mod and go.sum pin the sources, and ../pins.txt the compiler, so every
# build gives the same bytes. To download that compiler, it needs any Go, or micromamba to install one.
# Usage: build.sh [amd64|arm64]
set -euo pipefail
cd "$(dirname "$0")"
tools=$(cd ../.. && pwd)/.tools
host=$(uname -m | sed 's/x86_64/amd64/; s/aarch64/arm64/')
target=${1:-$host}
folder=$tools/etcd-$target
go_pin=$(grep "^go $host " ../pins.txt) || { echo "deploy/pins.txt has no line for go on $host." >&2 && exit 1; }
recipe=$(cat build.sh go.mod go.sum - <<<"$go_pin" | sha256sum)

find_any_go() {
  if command -v go >/dev/null; then return; fi
  if ! command -v micromamba >/dev/null; then
    echo 'Building etcd needs Go. Install Go or micromamba.'
    return 1
  fi
  micromamba create --yes --quiet --prefix "$tools/go" --channel conda-forge go-nocgo
  PATH=$tools/go/bin:$PATH
}

# Go's own switch of toolchains would accept an installed Go of that version, which a distribution may have patched.
use_pinned_go() {
  local version pinned module found
  read -r _ _ version pinned <<<"$go_pin"
  module=$(cd / && go mod download -json "golang.org/toolchain@v0.0.1-go$version.linux-$host") ||
    { echo "Go $version could not be downloaded: ${module//$'\n'/}" && return 1; }
  found=$(awk -F'"' '$2 == "Sum" {print $4}' <<<"$module")
  if [ "$found" != "$pinned" ]; then
    echo "This is not the Go $version of deploy/pins.txt: its checksum is $found. See docs/releasing.md."
    return 1
  fi
  # The files of a module are not executable.
  cp -r "$(awk -F'"' '$2 == "Dir" {print $4}' <<<"$module")" "$folder/go"
  chmod -R u+wx "$folder/go"
  export GOROOT=$folder/go PATH=$folder/go/bin:$PATH GOTOOLCHAIN=local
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
  rm -rf "$folder"
  mkdir "$folder"
  find_any_go
  use_pinned_go
  export CGO_ENABLED=0 GOOS=linux GOARCH=$target GOAMD64=v1 GOARM64=v8.0 GOWORK=off GOFLAGS=-buildvcs=false
  go build -trimpath -ldflags '-s -w' -o "$folder/bin/etcd" go.etcd.io/etcd/server/v3
  go build -trimpath -ldflags '-s -w' -o "$folder/bin/etcdutl" go.etcd.io/etcd/etcdutl/v3
  copy_licenses
  rm -rf "$folder/go"
  echo "$recipe" >"$folder/complete"
}

umask 022
mkdir -p "$tools"
exec 9>"$folder.lock"
flock 9
if [ "$(cat "$folder/complete" 2>/dev/null)" != "$recipe" ]; then build >&2; fi
echo "$folder"
