//go:build full

package compat

import (
	"os"
	"path/filepath"
)

// A release creates these queues, and stores the messages on which an operator acts after the upgrade.
const incidentQueue, parkedQueue = "incident", "parked"

func (c *cluster) prepareIncident(released string) {
	for _, name := range []string{incidentQueue, parkedQueue} {
		c.run(released, "create", "queue", name, "--replicas=3", "--wait")
	}
	for _, body := range []string{"removed", "poison", "good"} {
		c.run(released, "pub", incidentQueue, body)
	}
}

// operatorCommands returns commands that act on those queues.
func (c *cluster) operatorCommands() [][]string {
	file := filepath.Join(c.t.TempDir(), "defaults.yaml")
	const manifest = "{kind: QueueDefaults, metadata: {name: d}, spec: {match: parked, queue: {limits: {messages: 9}}}}"
	must(c.t, os.WriteFile(file, []byte(manifest), 0o600))
	return [][]string{
		{"apply", "-f", file},
		{"pause", incidentQueue},
		{"remove", incidentQueue, "--offset=0", "--yes"},
		{"move", incidentQueue, "--contains=poison", "--to", parkedQueue, "--yes"},
		{"resume", incidentQueue},
	}
}

// checkLevers acts with the current command line, and reads the result with the released one.
func (c *cluster) checkLevers(current, released string) {
	for _, command := range c.operatorCommands() {
		c.run(current, command...)
	}
	for queue, want := range map[string]string{incidentQueue: "good\n", parkedQueue: "poison\n"} {
		if r := c.try(released, "sub", queue, "--count=1"); r.stdout != want {
			c.t.Errorf("the first message of %s is %+v, want %q", queue, r, want)
		}
	}
}
