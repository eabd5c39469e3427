package compat

import (
	"encoding/json"
	"slices"
	"strings"

	"weida/broker/wire"
)

// checkPriorityHeader has one command line publish with the header of priorities, and another consume. Nodes deliver
// by priority from routingVersion on, and before it by offset. No publish fails, whatever the header's value.
func checkPriorityHeader(c *cluster, publisher, consumer string, want ...int) {
	c.run(publisher, "create", "queue", "prioritized", "--replicas", "3", "--wait")
	for _, value := range []string{"0", "urgent", "3", "31"} {
		c.run(publisher, "pub", "prioritized", "job", "--header", wire.HeaderPriority+"="+value)
	}
	lines := json.NewDecoder(strings.NewReader(c.run(consumer, "sub", "prioritized", "--count", "4", "-o", "json")))
	var offsets []int
	for range want {
		var got struct{ Offset int }
		must(c.t, lines.Decode(&got))
		offsets = append(offsets, got.Offset)
	}
	if !slices.Equal(offsets, want) {
		c.t.Errorf("the offsets came in the order %v, want %v", offsets, want)
	}
}
