#!/usr/bin/env bash
# Builds a small virtual machine for an LVS director in the given folder, as the files `kernel` and `initrd`. The kernel
# is Debian's, which is downloaded and only unpacked. The programs are copied from this machine.
set -euo pipefail
here=$(dirname "$(realpath "$0")")
cd "$1"

package=$(apt-cache depends linux-image-cloud-amd64 | awk '/Depends: linux-image/ {print $2}')
apt-get download -qq "$package"
dpkg -x "$package"*.deb package
release=$(ls package/lib/modules)
depmod -b package "$release"
cp package/boot/vmlinuz-* kernel

mkdir -p root/{bin,dev,proc,run,sys,tmp,var/run,www/cgi-bin}
cp "$(command -v busybox)" root/bin/
ln -s busybox root/bin/sh
for program in "$(command -v keepalived)" "$(command -v ipvsadm)"; do
  cp "$program" root/bin/
  ldd "$program" | grep -oE '/[^ ]+' | xargs cp --dereference --parents --target-directory root
done
modprobe --dirname "$PWD/package" --set-version "$release" --show-depends --all \
  virtio_pci virtio_net ip_vs_rr ip_vs_wrr ip_vs_wlc | awk '/^insmod/ {print $2}' | sort -u |
  while read -r module; do install -D "$module" "root/${module#"$PWD"/package/}"; done
depmod -b root "$release"
install "$here/init.sh" root/init
(cd root && find . | cpio --create --format newc --quiet) >initrd
rm -r package root ./*.deb
