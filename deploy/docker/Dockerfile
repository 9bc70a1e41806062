# `npm run release` builds this image. To build it on a base of your own, put the Debian package into a folder:
#   docker build -t copyset -f deploy/docker/Dockerfile FOLDER
FROM debian:12-slim AS unpacked
COPY copyset_*.deb /tmp/copyset.deb
RUN dpkg-deb --extract /tmp/copyset.deb /copyset

FROM debian:12-slim
# Node needs this library. The base image of a release has it already, so that build needs no network.
RUN dpkg --status libatomic1 >/dev/null 2>&1 || \
  { apt-get update && apt-get install --yes --no-install-recommends libatomic1 && rm -r /var/lib/apt/lists/*; }
COPY --from=unpacked /copyset/usr /usr
RUN useradd --uid 1000 --no-create-home copyset && install -d -o copyset -g copyset -m 0700 /data
USER copyset
# Options are environment variables or a configuration file: -v ./copyset.yaml:/etc/copyset.yaml -e COPYSET_CONFIG=/etc/copyset.yaml
ENV COPYSET_DIR=/data COPYSET_LISTEN=0.0.0.0:9000 COPYSET_METRICS_LISTEN=0.0.0.0:9101
# The nodes of a site call each other on this port, and their own etcd on 9004 and 9005. A single server opens none.
ENV COPYSET_NODE_LISTEN=0.0.0.0:9001
# Other sites call this port. A server that is in no group of sites does not open it.
ENV COPYSET_SITE_LISTEN=0.0.0.0:9002
# The web console is on port 9003 if you set COPYSET_ADMIN_LISTEN=0.0.0.0:9003. See docs/operating/console.md.
VOLUME /data
EXPOSE 9000 9001 9002 9003 9004 9005 9101
HEALTHCHECK --interval=10s --timeout=5s --start-period=60s \
  CMD ["/usr/lib/copyset/node_modules/node/bin/node", "-e", "fetch('http://127.0.0.1:9101/healthz').then((r) => process.exit(r.ok ? 0 : 1), () => process.exit(1))"]
ENTRYPOINT ["copyset"]
CMD ["serve"]
