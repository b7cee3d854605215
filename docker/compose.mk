# make cluster-migration-test   a compose cluster of Apache Kafka becomes ours under load, 5 minutes
# make cluster-up    the cluster in containers; cluster-logs, cluster-down
# make cluster-upgrade      rebuilds the image and replaces its brokers one by one
# make cluster-kafka        a cluster of Apache Kafka in containers; cluster-migration puts brokers of ours in their place
# make cluster-secure       the cluster in containers on SASL_SSL, with users and ACLs; clients' files are in docker/security
# make cluster-monitoring   the cluster in containers with Prometheus and Grafana: localhost:3000; cluster-secure-monitoring for both
# make cluster-tiered       the cluster in containers with an S3 server for tiered topics: localhost:8333
# make cluster-spark JOB='topic-report --topics orders'   a PySpark job in a container, on that cluster

# The Makefile includes these targets, and its paths start at the top of the clone.
.PHONY: wheelhouse wheelhouse-if-used cluster-upgrade cluster-kafka cluster-migration cluster-migration-test cluster-up cluster-secure cluster-secure-monitoring cluster-monitoring cluster-tiered cluster-spark cluster-down cluster-logs cluster-test

# The local cluster in containers. Settings: docker/.env; KEEP_DATA=no lets cluster-down remove the volumes.
COMPOSE ?= $(shell docker compose version >/dev/null 2>&1 && echo docker compose || echo docker-compose)
CLUSTER := cd docker && $(COMPOSE) -f docker-compose.yml
KEEP_DATA ?= yes
# The brokers' addresses on this machine. Only Compose reads docker/.env, so the two cannot disagree.
BOOTSTRAP = $$($(CLUSTER) config | sed -n 's|.*ADVERTISED_LISTENERS:.*EXTERNAL://||p' | paste -s -d , -)

# The extras are those of docker/Dockerfile, the tiered cluster and the registry; EXTRAS='[kerberos]' adds to them.
# hatchling and Cython are for an image that cannot load what was compiled on this machine.
COMMA := ,
BUILD_WHEELHOUSE = rm -rf docker/wheelhouse && mkdir -p docker/wheelhouse && \
	$(BIN)/python -m pip wheel --quiet --disable-pip-version-check --use-pep517 --wheel-dir docker/wheelhouse hatchling cython '.[security,oauth,regex,zookeeper-sasl,s3,schemas$(subst ],,$(subst [,$(COMMA),$(EXTRAS)))]'
wheelhouse: $(VENV)/.dev
	$(BUILD_WHEELHOUSE)

# The images use the wheelhouse only if PIP_ARGS has --no-index.
wheelhouse-if-used: $(VENV)/.dev
	@if ($(CLUSTER) config) | grep -q -e --no-index; then $(BUILD_WHEELHOUSE); fi

cluster-up: wheelhouse-if-used
	$(CLUSTER) up -d --build
	@$(BIN)/python -m odradek.cli.cluster.wait --brokers 3 --bootstrap-server $(BOOTSTRAP)

# BROKERS='0 2' is for these only: a mixed cluster stays.
ROLLING = $(BIN)/python -m odradek.cli.cluster.rolling --bootstrap-server $(BOOTSTRAP) $(BROKERS:%=--broker %)

cluster-upgrade: wheelhouse-if-used
	$(CLUSTER) build broker-0 broker-1 broker-2
	@$(ROLLING) -- $(COMPOSE) -f docker/docker-compose.yml
	$(CLUSTER) up -d --build --no-deps registry

cluster-kafka: $(VENV)/.dev
	cd docker && $(COMPOSE) -f docker-compose.kafka.yml up -d
	@$(BIN)/python -m odradek.cli.cluster.wait --brokers 3 --bootstrap-server $(BOOTSTRAP)

cluster-migration: wheelhouse-if-used
	$(CLUSTER) build broker-0 broker-1 broker-2
	@$(ROLLING) --own-data -- $(COMPOSE) -f docker/docker-compose.yml

cluster-monitoring: wheelhouse-if-used
	$(CLUSTER) -f docker-compose.monitoring.yml up -d --build

cluster-tiered: wheelhouse-if-used
	$(CLUSTER) -f docker-compose.tiered.yml up -d --build
	@$(BIN)/python -m odradek.cli.cluster.wait --brokers 3 --bootstrap-server $(BOOTSTRAP)
	$(BIN)/odradek features enable tiered-storage --force --bootstrap-server $(BOOTSTRAP)

# The same on SASL_SSL with users and ACLs; what clients need is in docker/security.
SECURE = $(CLUSTER) -f docker-compose.secure.yml
cluster-secure-monitoring: SECURE += -f docker-compose.secure-monitoring.yml
cluster-secure-monitoring: cluster-secure
cluster-secure: wheelhouse-if-used
	export SECURITY_DIRECTORY=$(CURDIR)/docker/security; $(SECURE) up -d --build
	rm -rf docker/security && docker cp $$($(SECURE) ps -q broker-0):/security/host docker/security
	@$(BIN)/python -m odradek.cli.cluster.wait --brokers 3 --bootstrap-server $(BOOTSTRAP) --command-config docker/security/admin.properties

cluster-spark:
	$(CLUSTER) -f docker-compose.spark.yml build spark
	$(CLUSTER) -f docker-compose.spark.yml run --rm spark $(JOB)

cluster-down:
	$(SECURE) $(patsubst %,-f docker-compose.%.yml,spark monitoring tiered secure-monitoring) down --remove-orphans $(if $(filter no,$(KEEP_DATA)),--volumes)

cluster-logs:
	$(CLUSTER) logs --follow --tail 100

cluster-test: loops
	$(PYTEST) tests/docker

cluster-migration-test: loops
	$(BIN)/python -m pytest tests/docker/migration.py
