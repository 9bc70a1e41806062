# Configuration of `copyset serve`. `copyset config show --config /etc/copyset.yaml` checks it.
dir: /var/lib/copyset
metrics-listen: 127.0.0.1:9101

# `copyset node init` and `copyset node join` need no change in this file.
# See /usr/share/doc/copyset/docs/operating/build-a-site.md.

# The address of the S3 API. By default, a single server listens on 127.0.0.1:9000.
# listen: 0.0.0.0:9000

# One directory per disk, each writable for the user copyset. Set this before the first start.
# volumes:
#   - /mnt/disk1/copyset
#   - /mnt/disk2/copyset
#   - /mnt/disk3/copyset

# In a site on PostgreSQL, give all nodes these options, and let `listen` and `metrics-listen` use 0.0.0.0.
# See /usr/share/doc/copyset/docs/operating/databases.md.
# catalog: postgres://copyset:PASSWORD@db1:5432,db2:5432/copyset
# root-access-key-id: ADMIN
# root-secret-key-file: /etc/copyset/secret
# The nodes call each other on this port. Without the option, each node chooses a free one.
# node-listen: 0.0.0.0:9001

# After `copyset node init`, the site signs the certificates of the S3 API and the console. This turns that off.
# tls: off

# The keys for encryption at rest and for backups. All nodes need the same files, which must belong to the user copyset.
# Keep copies away from the site, because nothing can replace them. These commands create them:
#   copyset encryption create-master-key /etc/copyset-master.key
#   copyset backup create-key /etc/copyset-backup.key
# master-key-file: /etc/copyset-master.key
# backup-key-file: /etc/copyset-backup.key
# backup-url: /mnt/backup/copyset

# Other sites call this port once this site is in a group. Without the option, the server chooses a free one.
# See /usr/share/doc/copyset/docs/operating/sites.md.
# site-listen: 0.0.0.0:9002

# The web console and the admin API. For other machines, use 0.0.0.0:9003 and add a certificate.
# See console.md and remote-administration.md in /usr/share/doc/copyset/docs/operating.
admin-listen: 127.0.0.1:9003
# admin-tls-cert: /etc/copyset/tls/fullchain.pem
# admin-tls-key: /etc/copyset/tls/privkey.pem
