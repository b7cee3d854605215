# The broker's image: Python, and odradek with the extras that Kafka's security settings need (and EXTRAS, if any).
# Nothing is written but to the log directory and /tmp: docker run --read-only --tmpfs /tmp.
# Build from the repository's root: docker build -f docker/Dockerfile .
# It builds the sources. With PIP_ARGS=--no-index, it installs from docker/wheelhouse instead (make wheelhouse).
ARG BASE_IMAGE=python:3.12-slim

FROM ${BASE_IMAGE} AS build
ARG PIP_ARGS=""
RUN python3 -m venv /opt/odradek
# The pattern lets the folder be absent, as long as another source exists.
COPY docker/install.py docker/wheelhous[e] /wheelhouse/
COPY pyproject.toml /src/
ARG EXTRAS=""
RUN /opt/odradek/bin/python /wheelhouse/install.py libraries security,oauth,regex,zookeeper-sasl "${EXTRAS}"
COPY . /src
# rich needs its dependencies only to highlight code and to render Markdown, which no command does.
RUN /opt/odradek/bin/python /wheelhouse/install.py odradek \
    && /opt/odradek/bin/python -m pip uninstall --yes --quiet pip setuptools pygments markdown-it-py mdurl
# In a clone on Windows, the scripts may have CRLF line ends and any mode.
RUN install -D -m 755 -t /opt/odradek/docker /src/docker/entrypoint.py /src/docker/healthcheck.* \
    && sed -i 's/\r$//' /opt/odradek/docker/*
# 23 MB of symbols that only a debugger needs. A build without an index keeps them if the base image has no strip.
RUN cd /opt/odradek/lib/python3*/site-packages \
    && if command -v strip >/dev/null; then find zstandard lz4 msgpack cryptography re2 yaml -name '*.so' -exec strip --strip-unneeded {} +; fi \
    && /opt/odradek/bin/python -c 'import zstandard, lz4.block, lz4.frame, msgpack, cryptography.x509, re2, yaml, rich.progress'
# 16 MB that a broker never loads.
RUN cd /opt/odradek/lib/python3*/site-packages && rm -rf kazoo/tests zstandard/_cffi.* \
    && find odradek/spark_jobs odradek/pytest_plugin odradek/platform/windows odradek/testing cffi pycparser \
        -name __pycache__ -prune -exec rm -rf {} +

# The Compose cluster runs this stage: it names its volumes, and `down` would leave anonymous ones behind.
FROM ${BASE_IMAGE} AS without-volume
# A new named volume takes the owner of its mount point, so the data paths of the other Kafka images exist here.
# Group 0 is the group of any numeric `user:`. The links stand for those images' start scripts and tools.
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
    && for tool in kafka-topics kafka-console-producer kafka-console-consumer kafka-consumer-groups \
        kafka-broker-api-versions kafka-cluster; do \
        for link in /usr/bin/$tool /usr/bin/$tool.sh /opt/kafka/bin/$tool.sh /opt/bitnami/kafka/bin/$tool.sh; do \
        ln -s /opt/odradek/docker/healthcheck.py $link; done; done \
    && { command -v nc || ln -s /opt/odradek/docker/healthcheck.py /usr/bin/nc; }
# Python's image has no bytecode, and a read-only container cannot keep any, so each command would compile its imports.
RUN python3 -m compileall -q -j 0 -x '/(tests?|idlelib|tkinter|turtle[^/]*|lib2to3|pydoc_data|distutils|ensurepip|site-packages|config-[^/]*)(/|$)' \
        "$(python3 -c 'import sysconfig; print(sysconfig.get_path("stdlib"))')"
ENV PATH=/opt/odradek/bin:$PATH PYTHONUNBUFFERED=1 ODRADEK_LOCAL_BROKER=/tmp/odradek/local-broker.json
# Kubernetes can check `runAsNonRoot` only for a number.
USER 10001
EXPOSE 9092
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=5s --timeout=10s --start-period=5m --retries=6 CMD ["/opt/odradek/docker/healthcheck.sh"]
ENTRYPOINT ["/opt/odradek/bin/python", "/opt/odradek/docker/entrypoint.py"]
# Last, for it is large: some storage drivers copy everything at each step.
COPY --from=build /opt/odradek /opt/odradek
ARG VERSION=""
LABEL org.opencontainers.image.title=odradek org.opencontainers.image.version=${VERSION}

FROM without-volume
VOLUME /var/lib/odradek
