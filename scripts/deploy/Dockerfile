# An image of one peer, from the package that `npm pack` writes into a clone: docker build -f scripts/deploy/Dockerfile -t upstart-peer .
FROM node:26-slim
# Process 1, which passes signals on from its first moment, and removes what hosted programs leave behind.
RUN apt-get update && apt-get install --yes --no-install-recommends tini && rm -rf /var/lib/apt/lists/*
COPY upstart-peer-*.tgz /tmp/
# The newest, where several releases were packed. The volume belongs to the user that runs here; the peer makes a directory
# inside that no other user may enter.
RUN npm install --global --no-audit --no-fund "$(ls -v /tmp/upstart-peer-*.tgz | tail -n 1)" \
  && npm cache clean --force \
  && install -d /etc/upstart-peer && install -d -o node -g node -m 0700 /var/lib/upstart-peer
# The container is what confines the code of upgrades, together with the peer.
RUN upstart-peer --config "$(npm root --global)/upstart-peer/scripts/deploy/peer.yaml" --sandbox none \
  --write-config /etc/upstart-peer/peer.yaml
USER node
WORKDIR /var/lib/upstart-peer
VOLUME /var/lib/upstart-peer
# A file, since variables would win over a file of yours. Each of its values is a variable, too: docker run -e UPSTART_PEER_GROUP=shop …
ENV UPSTART_PEER_CONFIG=/etc/upstart-peer/peer.yaml
EXPOSE 4001
# The peer stops within five seconds, plus the time that its servers take ("stop.within" in their recipes). An image cannot set that
# timeout, so give "docker run" a --stop-timeout that is at least 15 s longer.
STOPSIGNAL SIGTERM
# This asks whether the peer is alive, not whether it is ready: no member of a cluster is ready before a quorum runs.
HEALTHCHECK --interval=30s --timeout=5s --start-period=60s \
  CMD ["node", "-e", "fetch('http://127.0.0.1:7070/healthz').then(({ ok }) => process.exit(ok ? 0 : 1), () => process.exit(1))"]
ENTRYPOINT ["tini", "--", "upstart-peer"]
