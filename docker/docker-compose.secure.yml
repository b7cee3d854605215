# On top of docker-compose.yml: the same cluster on SASL_SSL with users and ACLs, as `odradek dev --secure` has them.
#   make cluster-secure      and the files for clients are in docker/security
# Keys and passwords are made once and lie in the volume `security`, which all containers of the cluster share.

x-image: &image
  image: ${ODRADEK_IMAGE}-secure:${ODRADEK_VERSION}
  pull_policy: never
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-broker: &broker
  depends_on:
    zookeeper:
      condition: service_healthy
    certificates:
      condition: service_completed_successfully

x-settings: &settings
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INTERNAL:SASL_SSL,EXTERNAL:SASL_SSL
  KAFKA_OPTS: -Djava.security.auth.login.config=/security/zookeeper.jaas
  # The HTTP port has no TLS, and its metrics need no login, so it stays inside the container.
  KAFKA_ODRADEK_HTTP_HOST: 127.0.0.1
  KAFKA_ODRADEK_CONSOLE_ACCESS: "off"

services:
  certificates:
    <<: *image
    build:
      context: ..
      dockerfile: docker/Dockerfile
      target: without-volume
      args:
        BASE_IMAGE: ${BASE_IMAGE}
        PIP_ARGS: ${PIP_ARGS}
        VERSION: ${ODRADEK_VERSION}
    restart: "no"
    command:
      - python
      - -m
      - odradek.dev.compose
      - files
      - --host-bootstrap=127.0.0.1:${PORT_0},127.0.0.1:${PORT_1},127.0.0.1:${PORT_2}
      - --host-directory=${SECURITY_DIRECTORY}
    volumes: ["security:/security"]

  # ZooKeeper runs as another user than the brokers, and must not get their keys.
  zookeeper-login:
    image: ${ODRADEK_IMAGE}-secure:${ODRADEK_VERSION}
    pull_policy: never
    restart: "no"
    user: "0"
    network_mode: none
    entrypoint: [install, --mode=644, --target-directory=/login, /security/zookeeper.jaas]
    volumes: ["security:/security:ro", "zookeeper-login:/login"]
    depends_on:
      certificates:
        condition: service_completed_successfully

  # It stores the users and ACLs. Every container on the network can reach it, and on Linux every user of the host.
  zookeeper:
    environment:
      JAVA_TOOL_OPTIONS: >-
        -Djava.security.auth.login.config=/login/zookeeper.jaas
        -Dzookeeper.authProvider.sasl=org.apache.zookeeper.server.auth.SASLAuthenticationProvider
        -Dzookeeper.sessionRequireClientSASLAuth=true
      # Its HTTP server does not ask for that login.
      ZOO_ADMINSERVER_ENABLED: "false"
    volumes: ["zookeeper-login:/login:ro"]
    depends_on:
      zookeeper-login:
        condition: service_completed_successfully

  broker-0:
    <<: *broker
    environment:
      <<: *settings
      ODRADEK_MOUNTED: /security/broker-0.properties
    volumes: ["security:/security"]

  broker-1:
    <<: *broker
    environment:
      <<: *settings
      ODRADEK_MOUNTED: /security/broker-1.properties
    volumes: ["security:/security"]

  broker-2:
    <<: *broker
    environment:
      <<: *settings
      ODRADEK_MOUNTED: /security/broker-2.properties
    volumes: ["security:/security"]

  users:
    <<: *image
    restart: "no"
    command: [python, -m, odradek.dev.compose, users]
    networks: [cluster]
    volumes: ["security:/security"]
    depends_on:
      broker-0:
        condition: service_healthy
      broker-1:
        condition: service_healthy
      broker-2:
        condition: service_healthy

  # It logs in to the brokers with SASL, so its own callers must log in too.
  registry:
    command:
      - odradek
      - registry
      - --bootstrap-server=broker-0:19092,broker-1:19092,broker-2:19092
      - --host=0.0.0.0
      - --replication-factor=${REPLICATION_FACTOR}
      - --command-config=/security/broker.properties
      - --tls-certificate=/security/registry.pem
      - --tls-ca=/security/ca.pem
    environment:
      HEALTH_URL: https://127.0.0.1:8081/health
      SSL_CERT_FILE: /security/ca.pem
    volumes: ["security:/security:ro"]

volumes:
  zookeeper-login: {}
