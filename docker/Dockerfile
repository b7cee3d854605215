# The broker's image: Python, and odradek with the extras that Kafka's security settings need (and EXTRAS, if any).
# Nothing is written but to the log directory and /tmp: docker run --read-only --tmpfs /tmp.
# Build from the repository's root: docker build -f docker/Dockerfile .
# It installs the wheel in docker/wheelhouse (make wheelhouse); with PIP_ARGS=--no-index, its dependencies too.
ARG BASE_IMAGE=python:3.12-slim

FROM ${BASE_IMAGE} AS build
ARG PIP_ARGS=""
ARG EXTRAS=""
COPY docker/wheelhouse /wheelhouse
RUN set -- /wheelhouse/odradek-*.whl \
    && { [ $# = 1 ] && [ -f "$1" ] || { echo "docker/wheelhouse must hold one wheel of odradek: run make wheelhouse" >&2; exit 1; }; } \
    && python3 -m venv /opt/odradek \
    && /opt/odradek/bin/python -m pip install --no-cache-dir --disable-pip-version-check --find-links /wheelhouse ${PIP_ARGS} \
        "$1[security,oauth,zookeeper-sasl$(echo "${EXTRAS}" | tr '[' , | tr -d ']')]" \
    && /opt/odradek/bin/python -m pip uninstall --yes --quiet pip setuptools
# 5 MB that a broker never loads.
RUN cd /opt/odradek/lib/python3*/site-packages && rm -rf pygments/lexers/__pycache__ kazoo/tests \
    && find odradek/spark_jobs -name __pycache__ -prune -exec rm -rf {} +

FROM ${BASE_IMAGE}
# A new named volume takes the owner of its mount point, so the data paths of the other Kafka images exist here.
# Group 0 is the group of any numeric `user:`. The links stand for those images' start scripts and health check tools.
RUN useradd --system --uid 10001 --home-dir /var/lib/odradek --create-home odradek \
    && install -d -o odradek -m 700 /security \
    && install -d -o odradek -g 0 -m 775 /var/lib/odradek /var/lib/odradek/data /var/lib/kafka /var/lib/kafka/data \
        /bitnami /bitnami/kafka /bitnami/kafka/data /kafka /opt/kafka/data /opt/kafka/logs /data \
        /tmp/kafka-logs /tmp/kraft-combined-logs \
    && mkdir -p /etc/odradek /etc/confluent/docker /etc/kafka/docker /opt/bitnami/scripts/kafka \
        /opt/kafka/bin /opt/bitnami/kafka/bin \
    && for link in /etc/confluent/docker/run /etc/kafka/docker/run /usr/bin/start-kafka.sh /entrypoint.sh /run.sh \
        /opt/bitnami/scripts/kafka/entrypoint.sh /opt/bitnami/scripts/kafka/run.sh; do \
        ln -s /opt/odradek/docker/entrypoint.py $link; done \
    && for tool in kafka-topics kafka-broker-api-versions kafka-cluster; do \
        for link in /usr/bin/$tool /usr/bin/$tool.sh /opt/kafka/bin/$tool.sh /opt/bitnami/kafka/bin/$tool.sh; do \
        ln -s /opt/odradek/docker/healthcheck.py $link; done; done \
    && { command -v nc || ln -s /opt/odradek/docker/healthcheck.py /usr/bin/nc; }
ENV PATH=/opt/odradek/bin:$PATH PYTHONUNBUFFERED=1
USER odradek
VOLUME /var/lib/odradek
EXPOSE 9092
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=5s --timeout=10s --start-period=30s --retries=6 CMD ["/opt/odradek/bin/python", "/opt/odradek/docker/healthcheck.py"]
ENTRYPOINT ["/opt/odradek/bin/python", "/opt/odradek/docker/entrypoint.py"]
# Last, for it is large: some storage drivers copy everything at each step.
COPY --from=build /opt/odradek /opt/odradek
COPY docker/entrypoint.py docker/healthcheck.py /opt/odradek/docker/
ARG VERSION=""
LABEL org.opencontainers.image.title=odradek org.opencontainers.image.version=${VERSION}
