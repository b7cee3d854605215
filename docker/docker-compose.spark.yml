# On top of docker-compose.yml: a container that runs one job of spark_jobs against the cluster and ends.
#   docker compose -f docker-compose.yml -f docker-compose.spark.yml run --rm spark topic-report --help
# The job's working directory is the volume spark-output; SPARK_OUTPUT names another volume or a folder of the host.
# Other users get no access to the output, so let such a folder pass on your group: chmod g+s FOLDER.
services:
  spark:
    image: ${SPARK_IMAGE}:${ODRADEK_VERSION}
    pull_policy: never
    build:
      context: ..
      dockerfile: docker/Dockerfile.spark
      args:
        BASE_IMAGE: ${SPARK_BASE_IMAGE}
        PIP_ARGS: ${PIP_ARGS}
    profiles: [spark]
    networks: [cluster]
    environment:
      ODRADEK_BOOTSTRAP_SERVERS: broker-0:19092,broker-1:19092,broker-2:19092
    volumes: ["${SPARK_OUTPUT}:/output"]

  # `down --volumes` passes over a volume that only the services of a profile mount.
  registry:
    volumes: ["spark-output:/mnt/spark-output:ro"]

volumes:
  spark-output: {}
