//go:build full

package connectortest_test

import (
	"strings"
	"testing"

	"weida/broker/connector"
	"weida/fuzz/testbed/virtual"
)

// A sink that stops at a foreign file says to move it away, and goes on when that is done.
func TestSinkGoesOnWhenForeignFileIsMovedAway(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t)
		u := r.run(r.options(sinkSpec()))
		r.publish("the first message")
		u.untilAccepted(1)
		r.write("f", "foreign\n")
		r.publish("new")
		u.until("told to move the file away", func(s connector.Status) bool {
			return s.Reason == "FileChanged" && strings.Contains(s.Message, "move this file away, and the sink goes on")
		})
		r.rename("f", "aside")
		u.wantFile(2, "new\n")
		if got := r.read("aside"); got != "foreign\n" {
			t.Errorf("the foreign file holds %q", got)
		}
	})
}
