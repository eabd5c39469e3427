//go:build full

package compat

import "strings"

// checkKeysAreHidden has a released command line read a queue with idempotency keys.
func checkKeysAreHidden(c *cluster, released, current string) {
	c.run(current, "create", "queue", "keyed", "--replicas", "3", "--deduplication-keys", "5", "--wait")
	for range 2 {
		c.run(current, "pub", "keyed", "once", "--idempotency-key", "k")
	}
	c.run(released, "describe", "queue", "keyed")
	if out := c.run(released, "peek", "keyed"); strings.Count(out, "once") != 1 {
		c.t.Errorf("the released peek shows %q", out)
	}
}
