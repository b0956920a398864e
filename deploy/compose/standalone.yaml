# One server for live pages, which publishes its port on loopback. See docs/operations/containers.md.
name: tidings-standalone

services:
  tidings:
    image: tidings
    pull_policy: build
    build: {context: ../.., dockerfile: deploy/Containerfile, args: [TIDINGS_COMMIT]}
    restart: unless-stopped
    stop_grace_period: 45s
    ulimits:
      nofile: 524288
    ports: ["127.0.0.1:8080:8080"]
    extra_hosts: ["host.docker.internal:host-gateway"]
    environment:
      TIDINGS_CONFIG: /etc/tidings/tidings.toml
      TIDINGS_DATABASE_URL: ${TIDINGS_DATABASE_URL:?set it to the URL of your database}
      # A proxy on the host connects from Docker's gateway, which is in one of these ranges.
      TIDINGS_SERVE_TRUSTED_PROXIES: 10.0.0.0/8,172.16.0.0/12,192.168.0.0/16
    volumes:
      - ./standalone.toml:/etc/tidings/tidings.toml:ro
      - data:/data

volumes:
  data:
