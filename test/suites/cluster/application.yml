# Adds an application to docker-compose.cluster.yml, to whose directory the paths are relative.
services:
  application:
    image: kvorum:local
    pull_policy: never
    entrypoint: [node, /project/test/suites/cluster/application.ts]
    # The checkout may be readable only for its owner.
    user: root
    healthcheck: { disable: true }
    environment:
      REDIS_URL: redis://:${KVORUM_PASSWORD:-kvorum-dev}@kvorum:6380
    volumes: ['.:/project:ro']
