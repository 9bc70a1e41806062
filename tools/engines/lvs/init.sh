#!/bin/sh
# The first process of the virtual machine. The kernel's command line sets `address`. Tests control the machine over
# HTTP, so it must run only in a network namespace of their own.
export PATH=/bin
/bin/busybox --install -s /bin
mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t devtmpfs devtmpfs /dev
# As on a new server, the modules of LVS are not loaded yet.
echo /bin/modprobe >/proc/sys/kernel/modprobe
modprobe -a virtio_pci virtio_net
ip link set lo up
ip address add "$address" dev eth0
ip link set eth0 up

cd /www/cgi-bin
# POST runs a script, and returns its output. The last line is its exit code.
cat >run <<'END'
#!/bin/sh
printf 'Content-Type: text/plain\r\n\r\n'
sh -ec "$(head -c "$CONTENT_LENGTH")" 2>&1
echo "exit code $?"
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
chmod +x run reload
exec httpd -f -p 8000 -h /www
