# A site of three nodes with one disk each, behind HAProxy. The nodes run etcd themselves. The directories on the disks
# must belong to user 1000. Any one node or its disk can fail, and the nodes can be updated one at a time.
#
# All three members of etcd are in Docker's volumes. If Docker's own disk fails, or after `docker compose down -v`, only
# a copy of the catalog is left, which lacks the last writes: docs/operating/recover-the-catalog.md. To survive that,
# or the loss of a machine, run each node on its own: docs/operating/build-a-site.md
#
# Put COPYSET_SITE_KEY and COPYSET_ROOT_SECRET_KEY into the file .env, each from `openssl rand -hex 32`, then:
#   docker compose -f site.yaml up -d
#   docker compose -f site.yaml exec copyset1 copyset status
#   docker compose -f site.yaml exec copyset1 copyset console    # prints a link to the web console
x-copyset: &copyset
  image: copyset
  restart: unless-stopped
  environment: &environment
    COPYSET_ADMIN_LISTEN: 0.0.0.0:9003
    COPYSET_CONSOLE_URL: http://localhost:9003
    COPYSET_NODE_PEERS: copyset1:9001,copyset2:9001,copyset3:9001
    COPYSET_SITE_KEY: ${COPYSET_SITE_KEY:?}
    COPYSET_ROOT_ACCESS_KEY_ID: ADMIN
    COPYSET_ROOT_SECRET_KEY: ${COPYSET_ROOT_SECRET_KEY:?}
    # Docker takes the address of HAProxy from these ranges. The nodes publish no port, so clients come through it.
    COPYSET_TRUSTED_PROXIES: 10.0.0.0/8,172.16.0.0/12,192.168.0.0/16
    COPYSET_VOLUMES: /volumes/disk
    # For encryption and backups, put the key files into ./keys, and set these variables in .env, with paths in /keys.
    COPYSET_MASTER_KEY_FILE:
    COPYSET_BACKUP_KEY_FILE:
    COPYSET_BACKUP_URL:
  stop_grace_period: 60s
services:
  # A node is named after its host.
  copyset1:
    <<: *copyset
    hostname: copyset1
    environment:
      <<: *environment
      COPYSET_NODE_ADDRESS: copyset1:9001
    volumes:
      - data1:/data
      - ./keys:/keys:ro
      - /mnt/disk1/copyset:/volumes/disk
  copyset2:
    <<: *copyset
    hostname: copyset2
    environment:
      <<: *environment
      COPYSET_NODE_ADDRESS: copyset2:9001
    volumes:
      - data2:/data
      - ./keys:/keys:ro
      - /mnt/disk2/copyset:/volumes/disk
  copyset3:
    <<: *copyset
    hostname: copyset3
    environment:
      <<: *environment
      COPYSET_NODE_ADDRESS: copyset3:9001
    volumes:
      - data3:/data
      - ./keys:/keys:ro
      - /mnt/disk3/copyset:/volumes/disk
  haproxy:
    image: haproxy:3.0
    restart: unless-stopped
    ports:
      - "9000:9000"
      - "127.0.0.1:9003:9003"
    volumes:
      - ./haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro
volumes:
  data1: {}
  data2: {}
  data3: {}
