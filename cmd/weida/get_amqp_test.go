package main

import (
	"strings"
	"testing"

	"weida/broker/api/status"
)

func TestAMQPTablesQuoteWhatClientsSend(t *testing.T) {
	t.Parallel()
	const text = "a\tb\n\x1b[2J"
	var out strings.Builder
	printAMQPConnections(&out, []status.AMQPConnection{{Name: text, Product: text, VirtualHost: text}}, true)
	printAMQPConsumers(&out, []status.AMQPConsumer{{Tag: text, Queue: text}}, true)
	if s := out.String(); strings.Count(s, "\n") != 4 || strings.Count(s, `"a\tb\n\x1b[2J"`) != 5 {
		t.Errorf("the tables are %q", s)
	}
}
