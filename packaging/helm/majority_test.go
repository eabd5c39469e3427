//go:build full

package helm_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"weida/broker/api/status"
)

// watchMajority reads the cluster's status from outside the pods until the test ends. It fails the test if two nodes
// are away at once, or if a group with a leader has no majority of voters in sync.
func (r *release) watchMajority(t *testing.T, weida string) {
	t.Helper()
	dir := t.TempDir()
	for _, name := range []string{"context.yaml", "admin.key", "admin.crt"} {
		must(t, os.WriteFile(filepath.Join(dir, name), []byte(r.secretFile(t, "weida-admin", name)), 0o600))
	}
	stop, stopped := make(chan struct{}), make(chan struct{})
	samples := 0
	go func() {
		defer close(stopped)
		for {
			out, _ := r.Try("", weida, "status", "-o", "json", "--context", dir) // it fails while a node is away
			var c status.ClusterStatus
			if json.Unmarshal([]byte(out), &c) == nil {
				samples++
				if fault := lostMajority(&c); fault != "" {
					t.Errorf("%s: %s\n%s", time.Now().Format(time.TimeOnly), fault, out)
					return
				}
			}
			select {
			case <-stop:
				return
			case <-time.After(500 * time.Millisecond):
			}
		}
	}()
	t.Cleanup(func() {
		close(stop)
		<-stopped
		t.Logf("the status was read %d times", samples)
		if samples == 0 {
			t.Error("no node has answered")
		}
	})
}

func lostMajority(c *status.ClusterStatus) string {
	var away []string
	for i := range c.Nodes {
		n := &c.Nodes[i]
		if n.Status.State == "member" && n.Live != nil && !n.Live.Reached {
			away = append(away, n.Metadata.Name)
		}
	}
	if len(away) > 1 {
		return fmt.Sprint(away, " are away at once")
	}
	for i := range c.Groups {
		g := &c.Groups[i]
		if g.Health == status.Unavailable && g.Leader != "" {
			return fmt.Sprintf("%s is unavailable: %s", g.Group, g.Why)
		}
	}
	return ""
}
