# A cluster of Apache Kafka 3.9 in ZooKeeper mode: what `make cluster-migration` begins with.
# Names of services and volumes are those of docker-compose.yml, so each broker can be replaced by one of ours where it is.
# Not on top of docker-compose.yml: docker compose -f docker-compose.kafka.yml up -d, or make cluster-kafka.

x-broker: &broker
  image: ${KAFKA_IMAGE}
  restart: unless-stopped
  stop_grace_period: 60s
  networks: [cluster]
  depends_on:
    zookeeper:
      condition: service_healthy
  healthcheck:
    test: ["CMD-SHELL", "bash -c 'exec 3<>/dev/tcp/127.0.0.1/9092'"]
    interval: 5s
    timeout: 5s
    retries: 24

x-settings: &settings
  KAFKA_ZOOKEEPER_CONNECT: zookeeper:2181
  KAFKA_LOG_DIRS: /var/lib/kafka/data
  KAFKA_LISTENERS: INTERNAL://0.0.0.0:19092,EXTERNAL://0.0.0.0:9092
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INTERNAL:PLAINTEXT,EXTERNAL:PLAINTEXT
  KAFKA_INTER_BROKER_LISTENER_NAME: INTERNAL
  KAFKA_INTER_BROKER_PROTOCOL_VERSION: "3.9"
  KAFKA_DEFAULT_REPLICATION_FACTOR: "${REPLICATION_FACTOR}"
  KAFKA_MIN_INSYNC_REPLICAS: "${MIN_INSYNC_REPLICAS}"
  KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: "${REPLICATION_FACTOR}"
  KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: "${REPLICATION_FACTOR}"
  KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: "${MIN_INSYNC_REPLICAS}"
  KAFKA_ZOOKEEPER_SESSION_TIMEOUT_MS: "6000"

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
    hostname: broker-0
    environment:
      <<: *settings
      KAFKA_BROKER_ID: "0"
      KAFKA_BROKER_RACK: rack-a
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://broker-0:19092,EXTERNAL://127.0.0.1:${PORT_0}
    ports: ["127.0.0.1:${PORT_0}:9092"]
    volumes: ["broker-0-data:/var/lib/kafka/data"]

  broker-1:
    <<: *broker
    hostname: broker-1
    environment:
      <<: *settings
      KAFKA_BROKER_ID: "1"
      KAFKA_BROKER_RACK: rack-b
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://broker-1:19092,EXTERNAL://127.0.0.1:${PORT_1}
    ports: ["127.0.0.1:${PORT_1}:9092"]
    volumes: ["broker-1-data:/var/lib/kafka/data"]

  broker-2:
    <<: *broker
    hostname: broker-2
    environment:
      <<: *settings
      KAFKA_BROKER_ID: "2"
      KAFKA_BROKER_RACK: rack-c
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://broker-2:19092,EXTERNAL://127.0.0.1:${PORT_2}
    ports: ["127.0.0.1:${PORT_2}:9092"]
    volumes: ["broker-2-data:/var/lib/kafka/data"]

networks:
  cluster: {}

volumes:
  zookeeper-data: {}
  zookeeper-datalog: {}
  zookeeper-logs: {}
  broker-0-data: {}
  broker-1-data: {}
  broker-2-data: {}
