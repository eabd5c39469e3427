package main

import (
	"fmt"
	"io"
	"time"

	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/internal/lists"
)

// progressEvery is the least time before each line of progress.
const progressEvery = 3 * time.Second

// waitProgress prints the headlines of a long wait.
type waitProgress struct {
	out  io.Writer
	last string
	at   time.Time // of the last line, or of the start
}

func (p *waitProgress) show(c *status.ClusterStatus, now time.Time) {
	if line := headline(c); line != p.last && now.Sub(p.at) >= progressEvery {
		p.last, p.at = line, now
		fmt.Fprint(p.out, wording.Visible(line))
	}
}

// logsToOpen returns the end of the headline while nodes are starting.
func logsToOpen(c *status.ClusterStatus) (text string) {
	for i := range c.Nodes {
		if n := &c.Nodes[i]; n.Live != nil && n.Live.Unopened > 0 {
			text += fmt.Sprintf("; %s has %s left to open", n.Metadata.Name, wording.Amount(uint64(n.Live.Unopened), "log"))
		}
	}
	return text
}

// recoveryPause is added to the pause between two polls. Each poll costs the nodes CPU time for every group, which the
// unhealthy groups need to recover.
func recoveryPause(c *status.ClusterStatus) time.Duration {
	const perGroup = 250 * time.Microsecond
	unhealthy := lists.Count(c.Groups, func(g status.GroupState) bool { return g.Health != status.Healthy })
	return time.Duration(unhealthy) * perGroup
}
