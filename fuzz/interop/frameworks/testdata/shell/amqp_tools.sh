#!/usr/bin/env bash
# The command-line tools of rabbitmq-c.
set -u
status=0

amqp() { timeout --foreground 15 "amqp-$1" --url="${AMQP_URL%/}" "${@:2}"; }

# step NAME OUTPUT COMMAND... passes if the command succeeds and prints OUTPUT.
step() {
  local out
  if out=$("${@:3}") && [ "$out" = "$2" ]; then
    echo "ok $1"
  else
    echo "FAIL $1: $out"
    status=1
  fi
}

publish_and_get() { amqp publish -p -r tools -b a && amqp get -q tools; }

consume_lines() { seq 5 | amqp publish -l -r tools && amqp consume -q tools -c 5 cat; }

# The publisher repeats its message, because it cannot know when the consumer has bound its queue.
consume_topic() {
  while sleep 0.3; do amqp publish -e amq.topic -r a.b -b t; done >/dev/null &
  amqp consume -e amq.topic -r 'a.*' -c 1 cat
  kill $!
}

step declare tools amqp declare-queue -d -q tools
step 'publish and get' a publish_and_get
step consume "$(seq 5)" consume_lines
step topic t consume_topic
step delete 0 amqp delete-queue -q tools
exit $status
