# Configuration of `copyset serve`. `copyset config show --config /etc/copyset.yaml` checks it.
dir: /var/lib/copyset
listen: 127.0.0.1:9000
metrics-listen: 127.0.0.1:9101

# One directory per disk, each writable for the user copyset. Set this before the first start.
# volumes:
#   - /mnt/disk1/copyset
#   - /mnt/disk2/copyset
#   - /mnt/disk3/copyset

# For a site of several nodes, give all of them these options, and let `listen` and `metrics-listen` use 0.0.0.0.
# See /usr/share/doc/copyset/docs/operating/nodes.md.
# catalog: postgres://copyset:PASSWORD@db1:5432,db2:5432/copyset
# root-access-key-id: ADMIN
# root-secret-key-file: /etc/copyset/secret
# The nodes call each other on this port. Without the option, each node chooses a free one.
# node-listen: 0.0.0.0:9001

# Other sites call this port once this site is in a group. Without the option, the server chooses a free one.
# See /usr/share/doc/copyset/docs/operating/sites.md.
# site-listen: 0.0.0.0:9002

# The web console and the admin API. For other machines, use 0.0.0.0:9003 and add a certificate.
# See console.md and remote-administration.md in /usr/share/doc/copyset/docs/operating.
admin-listen: 127.0.0.1:9003
# admin-tls-cert: /etc/copyset/tls/fullchain.pem
# admin-tls-key: /etc/copyset/tls/privkey.pem
