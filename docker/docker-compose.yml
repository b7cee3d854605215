# A local cluster: ZooKeeper, three brokers in three racks, and a schema registry. Works with Compose v2 and
# docker-compose 1.29.
# From the host: 127.0.0.1:9092, 127.0.0.1:9093, 127.0.0.1:9094. Between containers: broker-0:19092 and so on.
# The registry is http://localhost:8081 from the host, and http://registry:8081 between containers.
# The console is http://127.0.0.1:24080/console/.
# docker/.env holds the one place for versions and names of images.
# An untracked docker/server.properties sets properties for all brokers, and overrides the variables below.

# A check ends as soon as its result changes, and otherwise after 25 s, so starts are noticed at once and idling is cheap.
x-watched: &watched
  interval: 1s
  timeout: 90s
  start_period: 5m
  retries: 2

# The services share their layers, but each has its own tag. Builds that export one tag at the same time fail on the
# containerd image store, and docker-compose 1.29 may try to pull a tag that another service has yet to build.
x-broker: &broker
  # Not `build`, with which every start would need the base image's registry. `up --build` builds with any Compose.
  pull_policy: never
  build:
    context: ..
    dockerfile: docker/Dockerfile
    target: without-volume
    args:
      BASE_IMAGE: ${BASE_IMAGE}
      PIP_ARGS: ${PIP_ARGS}
      VERSION: ${ODRADEK_VERSION}
      # The registry needs it, and so does the console to decode records.
      EXTRAS: "[schemas]"
  # What a broker writes is in its volume, and the file of its configuration in memory.
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  restart: unless-stopped
  stop_grace_period: 60s
  networks: [cluster]
  healthcheck:
    <<: *watched
    test: [CMD, /opt/odradek/docker/healthcheck.sh, --watch, "25"]
  depends_on:
    zookeeper:
      condition: service_healthy

# For server.properties, which may be absent, and to warn of lines in .env that have no effect.
x-folder: &folder .:/etc/odradek/compose:ro,z

# It has passwords once `make cluster-secure` has run. A broker without logins then refuses to start.
x-security: &security security:/security:ro

x-settings: &settings
  OPEN_SECURED_DATA: "${OPEN_SECURED_DATA:-false}"
  # A proxy that is set in .env cannot reach the cluster's services. Libraries differ in which spelling they prefer.
  no_proxy: &direct
    localhost,127.0.0.1,zookeeper,broker-0,broker-1,broker-2,registry,s3,prometheus,grafana,${no_proxy:-},${NO_PROXY:-}
  NO_PROXY: *direct
  KAFKA_ZOOKEEPER_CONNECT: zookeeper:2181
  KAFKA_LISTENERS: INTERNAL://0.0.0.0:19092,EXTERNAL://0.0.0.0:9092
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INTERNAL:PLAINTEXT,EXTERNAL:PLAINTEXT
  KAFKA_INTER_BROKER_LISTENER_NAME: INTERNAL
  KAFKA_DEFAULT_REPLICATION_FACTOR: "${REPLICATION_FACTOR}"
  KAFKA_MIN_INSYNC_REPLICAS: "${MIN_INSYNC_REPLICAS}"
  KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: "${REPLICATION_FACTOR}"
  KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: "${REPLICATION_FACTOR}"
  KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: "${MIN_INSYNC_REPLICAS}"
  KAFKA_SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR: "${REPLICATION_FACTOR}"
  KAFKA_SHARE_COORDINATOR_STATE_TOPIC_MIN_ISR: "${MIN_INSYNC_REPLICAS}"
  # Only for a new cluster. Apache Kafka 3.9 cannot join or take over a cluster that has this feature.
  KAFKA_ODRADEK_INITIAL_FEATURES: kafka4
  KAFKA_ZOOKEEPER_SESSION_TIMEOUT_MS: "6000"
  # A consumer that is restarted without close() does not wait for its old session.
  KAFKA_ODRADEK_GROUP_DISCONNECT_GRACE_MS: "5000"
  # A published port's connections do not come from the container's loopback address.
  KAFKA_ODRADEK_HTTP_HOST: 0.0.0.0
  KAFKA_ODRADEK_HTTP_PORT: "8080"
  KAFKA_ODRADEK_CONSOLE_ACCESS: any
  KAFKA_ODRADEK_CONSOLE_WRITE: "true"
  KAFKA_ODRADEK_CONSOLE_SCHEMA_REGISTRY_URL: http://registry:8081
  KAFKA_ODRADEK_CONSOLE_PEERS: >-
    0=http://127.0.0.1:${CONSOLE_PORT_0:-24080}/console/,
    1=http://127.0.0.1:${CONSOLE_PORT_1:-24081}/console/,
    2=http://127.0.0.1:${CONSOLE_PORT_2:-24082}/console/

services:
  zookeeper:
    image: ${ZOOKEEPER_IMAGE}
    restart: unless-stopped
    environment:
      ZOO_4LW_COMMANDS_WHITELIST: ruok,srvr
    volumes:
      - zookeeper-data:/data
      - zookeeper-datalog:/datalog
      - zookeeper-logs:/logs
    networks: [cluster]
    healthcheck:
      # Whether it listens on port 2181 (0885), because it would log a probe. After a success, the check slows down.
      test:
        - CMD-SHELL
        - >-
          rm /dev/shm/listened 2>/dev/null && sleep 60;
          grep -qsE ':0885 0+:0000 0A' /proc/net/tcp /proc/net/tcp6 && touch /dev/shm/listened
      interval: 1s
      timeout: 90s
      # Not a start_period, within which Docker 25 and later check only every five seconds.
      retries: 300

  broker-0:
    <<: *broker
    image: ${ODRADEK_IMAGE}-broker-0:${ODRADEK_VERSION}
    hostname: broker-0
    env_file: .env
    environment:
      <<: *settings
      KAFKA_BROKER_ID: "0"
      KAFKA_BROKER_RACK: rack-a
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://broker-0:19092,EXTERNAL://127.0.0.1:${PORT_0}
    ports: ["127.0.0.1:${PORT_0}:9092", "127.0.0.1:${CONSOLE_PORT_0:-24080}:8080"]
    volumes: ["broker-0-data:/var/lib/odradek/data", *folder, *security]

  broker-1:
    <<: *broker
    image: ${ODRADEK_IMAGE}-broker-1:${ODRADEK_VERSION}
    hostname: broker-1
    env_file: .env
    environment:
      <<: *settings
      KAFKA_BROKER_ID: "1"
      KAFKA_BROKER_RACK: rack-b
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://broker-1:19092,EXTERNAL://127.0.0.1:${PORT_1}
    ports: ["127.0.0.1:${PORT_1}:9092", "127.0.0.1:${CONSOLE_PORT_1:-24081}:8080"]
    volumes: ["broker-1-data:/var/lib/odradek/data", *folder, *security]

  broker-2:
    <<: *broker
    image: ${ODRADEK_IMAGE}-broker-2:${ODRADEK_VERSION}
    hostname: broker-2
    env_file: .env
    environment:
      <<: *settings
      KAFKA_BROKER_ID: "2"
      KAFKA_BROKER_RACK: rack-c
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://broker-2:19092,EXTERNAL://127.0.0.1:${PORT_2}
    ports: ["127.0.0.1:${PORT_2}:9092", "127.0.0.1:${CONSOLE_PORT_2:-24082}:8080"]
    volumes: ["broker-2-data:/var/lib/odradek/data", *folder, *security]

  registry:
    <<: *broker
    image: ${ODRADEK_IMAGE}-registry:${ODRADEK_VERSION}
    hostname: registry
    command:
      - odradek
      - registry
      - --bootstrap-server=broker-0:19092,broker-1:19092,broker-2:19092
      - --host=0.0.0.0
      - --allowed-host=registry
      - --replication-factor=${REPLICATION_FACTOR}
    environment:
      HEALTH_URL: http://127.0.0.1:8081/health
    healthcheck:
      <<: *watched
      test: ["CMD-SHELL", "exec /opt/odradek/docker/healthcheck.sh --watch 25 $$HEALTH_URL"]
    ports: ["127.0.0.1:${REGISTRY_PORT:-8081}:8081"]
    depends_on:
      broker-0:
        condition: service_healthy
      broker-1:
        condition: service_healthy
      broker-2:
        condition: service_healthy

  # `make cluster-migration`: a volume that was Apache Kafka's becomes that of the user of our image.
  data-owner:
    image: ${ODRADEK_IMAGE}-broker-0:${ODRADEK_VERSION}
    pull_policy: never
    profiles: [migration]
    user: "0"
    network_mode: none
    entrypoint: [chown, -R, "10001"]
    volumes:
      - broker-0-data:/data/broker-0
      - broker-1-data:/data/broker-1
      - broker-2-data:/data/broker-2

networks:
  cluster: {}

volumes:
  zookeeper-data: {}
  zookeeper-datalog: {}
  zookeeper-logs: {}
  broker-0-data: {}
  broker-1-data: {}
  broker-2-data: {}
  security: {}
