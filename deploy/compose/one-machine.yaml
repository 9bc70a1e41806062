# One server with three disks. Their directories must belong to user 1000, as which the server runs.
#   docker compose -f one-machine.yaml up -d
#   docker compose -f one-machine.yaml exec copyset copyset console    # prints a link to the web console
services:
  copyset:
    image: copyset
    restart: unless-stopped
    ports:
      - "9000:9000"
      - "127.0.0.1:9003:9003"
      - "127.0.0.1:9101:9101"
    environment:
      COPYSET_ADMIN_LISTEN: 0.0.0.0:9003
      COPYSET_CONSOLE_URL: http://localhost:9003
      COPYSET_VOLUMES: /volumes/disk1,/volumes/disk2,/volumes/disk3
      # For encryption and backups, put the key files into ./keys, and set these variables in .env, with paths in /keys.
      COPYSET_MASTER_KEY_FILE:
      COPYSET_BACKUP_KEY_FILE:
      COPYSET_BACKUP_URL:
    volumes:
      - data:/data
      - ./keys:/keys:ro
      - /mnt/disk1/copyset:/volumes/disk1
      - /mnt/disk2/copyset:/volumes/disk2
      - /mnt/disk3/copyset:/volumes/disk3
    stop_grace_period: 60s
volumes:
  data: {}
