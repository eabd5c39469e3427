#!/usr/bin/env bash
# Runs PerfTest on a stream, in the restart test. The arguments are the command of a JVM that has its jars.
# A message's number is its timestamp in nanoseconds. PerfTest keeps no position, so each of its connections has to read
# from the first message.
set -u
"$@" com.rabbitmq.perf.PerfTest -h "${AMQP_URL%/}" --stream-queue -u perf.traffic -c 100 --rate 20 \
  --stream-consumer-offset first --verbose |
  while read -r line; do
    number=${line#*timestamp = }
    number=${number%%,*}
    case $line in
      *'message confirmed, type = ack,'*) echo "sent $number" ;;
      *'message confirmed, type = nack,'*) echo "failed $number" ;;
      *'received message,'*) echo "handled $number" ;;
      'publisher '* | 'consumer '*) ;;
      *) echo "$line" >&2 ;;
    esac
  done
