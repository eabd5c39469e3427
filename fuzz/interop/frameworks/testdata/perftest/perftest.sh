#!/usr/bin/env bash
# Runs RabbitMQ's PerfTest. The arguments are the command of a JVM that has its jars.
set -u
java=("$@")
status=0

# step NAME [FLAG...] passes if PerfTest's consumer gets all of 1,000 messages.
step() {
  local out
  if out=$(timeout --foreground 35 "${java[@]}" com.rabbitmq.perf.PerfTest -h "${AMQP_URL%/}" -C 1000 -D 1000 \
    "${@:2}" 2>&1) && grep -q 'Consumer reached message limit' <<<"$out"; then
    echo "ok $1"
  else
    echo "FAIL $1: $(grep -m 1 -o 'reply-code.*' <<<"$out")"
    echo "$out" >&2
    status=1
  fi
}

step defaults
step 'persistent, with confirms' -u perf.classic -f persistent -ad false -c 100 -q 100
step 'quorum queue' -u perf.quorum -qq -c 100 -q 100
step stream -u perf.stream --stream-queue -c 100
step 'stream again' -u perf.stream --stream-queue -x 0 --stream-consumer-offset first
exit $status
