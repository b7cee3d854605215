# `docker compose up` starts the local cluster, which is defined in docker/ and configured in docker/.env.
# This file needs Compose 2.20. With an older one, run the command in docker/.

# Compose takes no project name from an included file, so this repeats COMPOSE_PROJECT_NAME of docker/.env.
name: odradek

include:
  - path: [docker/docker-compose.yml, docker/docker-compose.spark.yml]
    env_file: docker/.env
