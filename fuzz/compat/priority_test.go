//go:build full

package compat

import (
	"encoding/json"
	"slices"
	"strings"

	"weida/broker/wire"
)

// checkPriorityHeader publishes with the header of priorities, and consumes by priority. No publish fails, whatever the
// header's value.
func checkPriorityHeader(c *cluster, cli string) {
	want := []int{3, 2, 0, 1}
	c.run(cli, "create", "queue", "prioritized", "--replicas", "3", "--wait")
	for _, value := range []string{"0", "urgent", "3", "31"} {
		c.run(cli, "pub", "prioritized", "job", "--header", wire.HeaderPriority+"="+value)
	}
	lines := json.NewDecoder(strings.NewReader(c.run(cli, "sub", "prioritized", "--count", "4", "-o", "json")))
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
