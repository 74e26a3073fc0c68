# Runs one Bascule node with Docker Compose. Load the image of the release first; see docs/operate/deploy.md.
name: bascule

services:
  bascule:
    image: ${BASCULE_IMAGE:-localhost/bascule:0.5.0}
    # `init` refuses to run if any key exists, so a lost data volume stops the node instead of starting an empty one.
    entrypoint:
      - /bin/sh
      - -ec
      - |
        [ -e /var/lib/bascule/data/identity ] || basculed init --config /etc/bascule/basculed.toml
        exec basculed --config /etc/bascule/basculed.toml
    environment:
      # These two cannot be changed after the first start.
      BASCULE__NODE__REGION: ${BASCULE_REGION:-eu-central-1}
      BASCULE__NODE__ACCOUNT: ${BASCULE_ACCOUNT:-000000000000}
      # For `docker compose exec bascule bascule`.
      BASCULE_CONTEXT: /etc/bascule/pki/context.toml
    ports:
      - 127.0.0.1:6470:6470
    volumes:
      - data:/var/lib/bascule
      # The keys have a volume of their own, so that a copy of the data does not include them.
      - keys:/etc/bascule
    # Some engines ignore the health check of an OCI image.
    healthcheck:
      test: [CMD, /usr/bin/basculed, health, --config, /etc/bascule/basculed.toml]
      interval: 10s
      timeout: 5s
      start_period: 120s
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    ulimits:
      core: 0
      nofile: 65536
    restart: unless-stopped
    # A clean stop can take `limits.stop_ms` (40 s).
    stop_grace_period: 60s

volumes:
  data:
  keys:
