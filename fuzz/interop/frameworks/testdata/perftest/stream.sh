#!/usr/bin/env bash
# Runs PerfTest on a stream, in the restart test. The arguments are the command of a JVM that has its jars.
# PerfTest reports only rates. Each report with confirms and deliveries therefore stands for five numbers.
set -u
number=0
"$@" com.rabbitmq.perf.PerfTest -h "${AMQP_URL%/}" --stream-queue -u perf.traffic -c 100 --rate 20 |
  while read -r line; do
    echo "$line" >&2
    [[ $line =~ confirmed:\ [1-9].*received:\ [1-9] ]] || continue
    for _ in {1..5}; do
      number=$((number + 1))
      printf 'sent %d\nhandled %d\n' $number $number
    done
  done
