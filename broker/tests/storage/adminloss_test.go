//go:build full

package storage_test

import (
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"weida/broker/admin"
	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

const acknowledgePath = "/v1/queues/q/acknowledge-loss"

// An acknowledgement through any node ends the reports on all, and a client still learns of the loss.
func TestAcknowledgedLoss(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newBlackoutRigOf(t, 4)
		r.blackout()
		said := new(rig.LogCapture)
		said.Attach(&r.Configs[3])
		r.Start(3) // it has no replica
		from := r.restorePower()
		reported := func(want bool) {
			t.Helper()
			r.AwaitStatus(0, fmt.Sprint("a notice: ", want), func(s status.ClusterStatus) bool {
				return s.Healthy && (len(s.Notices) == 1) == want
			})
			r.Until(fmt.Sprint("an alert and a badge: ", want), func() bool {
				alert := false
				for _, n := range r.Nodes {
					alert = alert || n.Counters().LastDataLoss != 0
				}
				_, page := r.Request(0, "GET", "/v1/overview", "")
				return alert == want && strings.Contains(page, "dataLossEvents") == want
			})
		}
		reported(true)
		r.Until("the event is acknowledged", func() bool {
			_, err := r.Admin(3).AcknowledgeLoss(r.Ctx, "q", 0, false)
			return err == nil
		})
		reported(false)
		audit := regexp.MustCompile(`who=\S+ .*verb=acknowledge-loss name=q .*result=(done|unchanged)`)
		r.Until("the audit log has the request", func() bool { return audit.MatchString(said.String()) })
		r.send(wire.Replicated(3, wire.Written))
		if r.p.Forgotten() != from+1 {
			t.Errorf("the producer was told of a loss from sequence %d on, want %d", r.p.Forgotten(), from+1)
		}

		r.blackout()
		r.StartAll()
		reported(true)
		r.Until("the queue keeps both events", func() bool {
			live := r.Reported()
			return live != nil && live.DataLoss.Count == 2 && live.DataLoss.Acknowledged == 1 &&
				live.DataLoss.Events[0].FromOffset == from
		})
	})
}

// An offset that a data-loss event has given to another message is removed only with its term, until that event is
// acknowledged.
func TestReusedOffsetIsNotRemoved(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newBlackoutRigOf(t, 3)
		r.blackout()
		from := r.restorePower()
		r.send(wire.Replicated(3, wire.Written))
		remove := func(term uint64) error {
			_, err := r.Admin(0).TakeSelection(r.Ctx, "q", "", status.Selection{Offsets: []uint64{from}, Term: term}, true)
			return err
		}
		event := r.Live("q").DataLoss.Events[0]
		for _, term := range []uint64{0, event.Term - 1} {
			if err := remove(term); !adminclient.HasCode(err, wire.MessageUnavailable) ||
				!strings.Contains(err.Error(), "data-loss event") {
				t.Errorf("term %d: %v", term, err)
			}
		}
		r.Check(remove(event.Term))
		_, err := r.Admin(0).AcknowledgeLoss(r.Ctx, "q", 0, false)
		r.Check(errors.Join(err, remove(0)))
	})
}

func TestAcknowledgeLossIsRefused(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewHTTP(t, 1)
		r.AddClient("app", control.ClientSpec{Publish: []string{"q"}, Consume: []string{"q"}}, "app")
		r.Bearer(0, rig.TokenOf("app")).Want(http.StatusForbidden, wire.NotAllowed, "POST", acknowledgePath, "",
			admin.Header, "1")
	})
}
