# One node for an application's tests. docs/reference/deployment.md describes it.
#
#   WEIDA_DEV_PASSWORD=secret docker compose -f packaging/compose.yaml up --wait
services:
  weida:
    # The image of packaging/build. Compose builds it if it is not loaded.
    image: localhost/weida:0.9.0
    pull_policy: never
    build: {context: .., dockerfile: packaging/Containerfile}
    command: [dev]
    environment:
      WEIDA_DEV_NODES: "1"
      WEIDA_DEV_DATA: /var/lib/weida/dev
      WEIDA_DEV_AMQP: 0.0.0.0:5672
      WEIDA_DEV_USER: app
      WEIDA_DEV_PASSWORD: ${WEIDA_DEV_PASSWORD:?state a password for the user app}
      WEIDA_CONTEXT: /var/lib/weida/dev/context.yaml
    ports: ["127.0.0.1:5672:5672"]
    healthcheck:
      test: [CMD, weida, status]
      interval: 2s
      retries: 30
    stop_grace_period: 90s
