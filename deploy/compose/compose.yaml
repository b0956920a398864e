# Three Tidings nodes behind nginx, with three NATS servers, Postgres and SeaweedFS, for trying a
# cluster on one machine. Only nginx publishes a port, on loopback.
#
#   docker compose up --build --detach
#   docker compose exec node1 tidings token add --read '/**' --publish '/**'
#   curl -N 'http://127.0.0.1:8080/v1/watch?scope=/'
#
# NATS has no password here, and the other two have defaults. Set POSTGRES_PASSWORD and
# S3_PASSWORD before the first start if the machine is shared.
name: tidings

x-node: &node
  image: tidings
  pull_policy: never
  restart: unless-stopped
  stop_grace_period: 45s
  ulimits:
    nofile: 524288
  environment:
    TIDINGS_CONFIG: /etc/tidings/tidings.toml
    TIDINGS_DATABASE_URL: postgres://postgres:${POSTGRES_PASSWORD:-tidings-local}@postgres:5432/postgres
    AWS_ENDPOINT_URL: http://s3:8333
    AWS_ALLOW_HTTP: "true"
    AWS_REGION: us-east-1
    AWS_ACCESS_KEY_ID: tidings
    AWS_SECRET_ACCESS_KEY: ${S3_PASSWORD:-${MINIO_PASSWORD:-tidings-local}}
    AWS_EC2_METADATA_DISABLED: "true"
  volumes:
    - ./tidings.toml:/etc/tidings/tidings.toml:ro
    - auth:/auth
  depends_on:
    init: {condition: service_completed_successfully}
    nats1: {condition: service_healthy}
    nats2: {condition: service_healthy}
    nats3: {condition: service_healthy}
    postgres: {condition: service_healthy}
    s3: {condition: service_healthy}

x-nats: &nats
  image: nats:2.15-alpine
  restart: unless-stopped
  healthcheck:
    test: [CMD, wget, -q, --spider, "http://127.0.0.1:8222/healthz"]
    interval: 2s
    retries: 30

services:
  balancer:
    image: nginx:stable-alpine
    restart: unless-stopped
    ports: ["127.0.0.1:8080:8080"]
    volumes: ["./nginx.conf:/etc/nginx/conf.d/default.conf:ro"]
    depends_on:
      node1: {condition: service_healthy}
      node2: {condition: service_healthy}
      node3: {condition: service_healthy}

  node1: *node
  node2: *node
  node3: *node

  # Builds the image, and creates the token files that the nodes share. A new volume takes the owner
  # of /data.
  init:
    image: tidings
    pull_policy: build
    build: {context: ../.., dockerfile: deploy/Containerfile, args: [TIDINGS_COMMIT]}
    working_dir: /data
    volumes: ["auth:/data"]
    entrypoint:
      - sh
      - -ec
      - |
        umask 077
        test -e tokens.toml || echo '[tokens]' > tokens.toml
        test -e protected.toml || echo 'closed = []' > protected.toml

  nats1:
    <<: *nats
    command: [--config, /etc/nats/nats.conf, --name, nats1]
    volumes: ["./nats.conf:/etc/nats/nats.conf:ro", "nats1:/data"]
  nats2:
    <<: *nats
    command: [--config, /etc/nats/nats.conf, --name, nats2]
    volumes: ["./nats.conf:/etc/nats/nats.conf:ro", "nats2:/data"]
  nats3:
    <<: *nats
    command: [--config, /etc/nats/nats.conf, --name, nats3]
    volumes: ["./nats.conf:/etc/nats/nats.conf:ro", "nats3:/data"]

  postgres:
    image: postgres:18-alpine
    restart: unless-stopped
    command: [postgres, -c, wal_level=logical, -c, max_slot_wal_keep_size=4GB]
    environment:
      POSTGRES_PASSWORD: ${POSTGRES_PASSWORD:-tidings-local}
    volumes:
      - ./schema.sql:/docker-entrypoint-initdb.d/schema.sql:ro
      - postgres:/var/lib/postgresql
    healthcheck:
      test: [CMD, pg_isready, --host, 127.0.0.1, --username, postgres]
      interval: 2s
      retries: 30

  # It creates the bucket at the first write. Other containers can reach only its S3 port.
  s3:
    image: chrislusf/seaweedfs:4.18
    restart: unless-stopped
    command:
      - server
      - -dir=/data
      - -ip=127.0.0.1
      - -master.peers=none
      - -master.telemetry=false
      - -master.volumePreallocate=false
      - -volume.max=0
      - -s3
      - -s3.ip.bind=0.0.0.0
      - -s3.port=8333
      - -s3.port.iceberg=0
    environment:
      AWS_ACCESS_KEY_ID: tidings
      AWS_SECRET_ACCESS_KEY: ${S3_PASSWORD:-${MINIO_PASSWORD:-tidings-local}}
    volumes: ["s3:/data"]
    healthcheck:
      test: [CMD, wget, -q, --spider, "http://127.0.0.1:8333/healthz"]
      interval: 2s
      retries: 30

volumes:
  auth:
  nats1:
  nats2:
  nats3:
  postgres:
  s3:
