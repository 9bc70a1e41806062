#!/bin/sh
# The first process of the virtual machine. The kernel's command line sets `address`. Tests control the machine over
# HTTP, so it must run only in a network namespace of their own.
export PATH=/bin
/bin/busybox --install -s /bin
mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t devtmpfs devtmpfs /dev
modprobe -a virtio_pci virtio_net ip_vs_rr ip_vs_wrr ip_vs_wlc
ip link set lo up
ip address add "$address" dev eth0
ip link set eth0 up
sysctl -w net.ipv4.vs.expire_nodest_conn=1

cd /www/cgi-bin
# GET shows the addresses and the table of LVS.
cat >state <<'END'
#!/bin/sh
printf 'Content-Type: text/plain\r\n\r\n'
ip address show eth0
ipvsadm --list --numeric
END
# POST replaces the configuration, and starts or reloads keepalived.
cat >reload <<'END'
#!/bin/sh
head -c "$CONTENT_LENGTH" >/run/new.conf
mv /run/new.conf /run/keepalived.conf
if [ -f /run/keepalived.pid ]; then
  kill -HUP "$(cat /run/keepalived.pid)"
else
  setsid keepalived --dont-fork --log-console --use-file /run/keepalived.conf >/dev/console 2>&1 </dev/null &
fi
printf 'Content-Type: text/plain\r\n\r\n'
END
chmod +x state reload
exec httpd -f -p 8000 -h /www
