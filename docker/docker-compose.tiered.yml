# On top of docker-compose.yml: SeaweedFS as the S3 store of tiered topics. `make cluster-tiered`.
# The store is http://localhost:8333 from the host, and http://s3:8333 between containers. Its keys are in docker/.env.

x-tiered: &tiered
  # The brokers have images of their own, because the `s3` extra adds 15 MB.
  build:
    context: ..
    args:
      EXTRAS: "[schemas,s3]"
  environment:
    KAFKA_REMOTE_LOG_STORAGE_SYSTEM_ENABLE: "true"
    KAFKA_ODRADEK_REMOTE_STORE: s3://odradek
    KAFKA_ODRADEK_REMOTE_STORE_ENDPOINT: http://s3:8333
    KAFKA_ODRADEK_REMOTE_STORE_REGION: us-east-1
    KAFKA_ODRADEK_REMOTE_STORE_ACCESS_KEY_ID: ${S3_ACCESS_KEY}
    KAFKA_ODRADEK_REMOTE_STORE_SECRET_ACCESS_KEY: ${S3_SECRET_KEY}
  depends_on:
    s3:
      condition: service_healthy

services:
  broker-0:
    <<: *tiered
    image: ${ODRADEK_IMAGE}-tiered-0:${ODRADEK_VERSION}
  broker-1:
    <<: *tiered
    image: ${ODRADEK_IMAGE}-tiered-1:${ODRADEK_VERSION}
  broker-2:
    <<: *tiered
    image: ${ODRADEK_IMAGE}-tiered-2:${ODRADEK_VERSION}

  s3:
    image: ${S3_IMAGE}
    restart: unless-stopped
    entrypoint: [weed]
    # Only the S3 port asks for keys, so the other services listen inside the container only.
    command:
      - -logtostderr
      - server
      - -dir=/data
      - -ip=127.0.0.1
      - -ip.bind=127.0.0.1
      - -master.telemetry=false
      - -master.volumeSizeLimitMB=1024
      - -volume.max=100
      - -s3
      - -s3.ip.bind=0.0.0.0
      - -s3.port=8333
      - -s3.port.iceberg=0
    environment:
      AWS_ACCESS_KEY_ID: ${S3_ACCESS_KEY}
      AWS_SECRET_ACCESS_KEY: ${S3_SECRET_KEY}
    networks: [cluster]
    ports: ["127.0.0.1:${S3_PORT}:8333"]
    volumes: ["s3-data:/data"]
    # It also creates the bucket.
    healthcheck:
      test:
        - CMD-SHELL
        - >-
          ask() { echo "$$1" | weed shell -master=127.0.0.1:9333; };
          ask s3.bucket.list | grep -qw odradek || { ask 's3.bucket.create -name odradek'; false; }
      interval: 5s
      timeout: 10s
      retries: 30

volumes:
  s3-data: {}
