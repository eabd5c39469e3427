//go:build full

package compat

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
)

// checkCompressionIsHidden has a released and the current command line publish to a compressed queue. Both must read
// what both have published.
func checkCompressionIsHidden(c *cluster, released, current string) {
	for _, codec := range []string{"s2", "zstd"} {
		queue := "compressed-" + codec
		c.run(current, "create", "queue", queue, "--replicas", "3", "--compression", codec, "--wait")
		c.run(released, "describe", "queue", queue)
		var bodies []string
		for _, cli := range []string{released, current} {
			for _, lines := range []int{100, 10_000, 100_000} {
				bodies = append(bodies, strings.Repeat(fmt.Sprintf(`{"message": %d}`+"\n", len(bodies)), lines))
				c.write(queue, bodies[len(bodies)-1])
				c.run(cli, "pub", queue, "--file", queue)
			}
		}
		for _, read := range [][]string{{released, "peek"}, {current, "sub", "--settle=none"}, {released, "sub"}} {
			out := c.run(read[0], append(read[1:], queue, "--count", strconv.Itoa(len(bodies)), "-o", "json")...)
			lines := json.NewDecoder(strings.NewReader(out))
			for range bodies {
				var got struct {
					Offset int
					Body   []byte
				}
				if must(c.t, lines.Decode(&got)); string(got.Body) != bodies[got.Offset] {
					c.t.Errorf("%v shows %d other bytes at offset %d", read, len(got.Body), got.Offset)
				}
			}
		}
	}
}
