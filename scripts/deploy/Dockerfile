# Builds the image of a peer from the package that `npm pack` writes into a clone:
# docker build -f scripts/deploy/Dockerfile -t upstart-peer .
FROM node:26-slim
# tini runs as PID 1. It forwards signals from the start, and reaps the processes that hosted programs leave behind.
RUN apt-get update && apt-get install --yes --no-install-recommends tini && rm -rf /var/lib/apt/lists/*
COPY upstart-peer-*.tgz /tmp/
# If several releases were packed, the newest is installed. The volume belongs to the user that runs the peer. The peer creates a
# private directory inside the volume.
RUN npm install --global --no-audit --no-fund "$(ls -v /tmp/upstart-peer-*.tgz | tail -n 1)" \
  && npm cache clean --force \
  && install -d /etc/upstart-peer && install -d -o node -g node -m 0700 /var/lib/upstart-peer
# There is no separate sandbox. The container confines both the peer and upgrade code.
RUN upstart-peer --config "$(npm root --global)/upstart-peer/scripts/deploy/peer.yaml" --sandbox none \
  --write-config /etc/upstart-peer/peer.yaml
USER node
WORKDIR /var/lib/upstart-peer
VOLUME /var/lib/upstart-peer
# The defaults are in a file, because environment variables would override your own configuration file.
# You can also set each value with a variable: docker run -e UPSTART_PEER_GROUP=shop …
ENV UPSTART_PEER_CONFIG=/etc/upstart-peer/peer.yaml
EXPOSE 4001
# The peer stops within five seconds, plus the time that its applications and servers take ("stopsWithin" and "stop.within"). An image
# cannot set that timeout, so give "docker run" a --stop-timeout that is at least 15 s longer.
STOPSIGNAL SIGTERM
# This checks liveness rather than readiness, because no member of a cluster is ready until a quorum is running.
HEALTHCHECK --interval=30s --timeout=5s --start-period=60s \
  CMD ["node", "-e", "fetch('http://127.0.0.1:7070/healthz').then(({ ok }) => process.exit(ok ? 0 : 1), () => process.exit(1))"]
ENTRYPOINT ["tini", "--", "upstart-peer"]
