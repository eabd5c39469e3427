package engine

import (
	"testing"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/wire"
)

type adminRole bool

func (a adminRole) IsAdmin() bool { return bool(a) }

// A restored message is refused unless an admin sends it, and a queue can have held it.
func TestRestoredMessageIsChecked(t *testing.T) {
	t.Parallel()
	origin := wire.Headers{{Key: wire.HeaderOriginQueue, Value: "q"}}.Append(nil)
	for _, c := range []struct {
		admin   bool
		f       wire.Publish
		code    wire.Code
		trusted bool
	}{
		{true, wire.Publish{Headers: origin}, 0, true},
		{false, wire.Publish{Headers: origin}, 0, false},
		{true, wire.Publish{Headers: origin, Restored: &wire.Restored{Dead: "expired"}}, 0, true},
		{true, wire.Publish{Headers: origin, Restored: &wire.Restored{UntrustedOrigin: true}}, 0, false},
		{false, wire.Publish{Restored: &wire.Restored{Age: 1}}, wire.NotAllowed, false},
		{true, wire.Publish{Restored: &wire.Restored{Dead: "bored", Attempts: 1}}, wire.OutOfRange, false},
		{true, wire.Publish{Restored: &wire.Restored{Dead: "rejected"}}, wire.OutOfRange, false},
		{true, wire.Publish{Restored: &wire.Restored{Dead: "rejected", Attempts: 1 << 61}}, wire.OutOfRange, false},
		{true, wire.Publish{TTL: 1, Restored: &wire.Restored{Dead: "expired"}}, wire.OutOfRange, false},
	} {
		p, _ := newWorld(t).owner(noPolicy).producer()
		p.SetClient(adminRole(c.admin))
		if _, err := p.Admit(&c.f, 1); err != nil || c.code != 0 {
			if err == nil || err.Code != c.code {
				t.Errorf("%+v: %v", c, err)
			}
			continue
		}
		command, err := queue.Decode(p.Command(&c.f))
		if err != nil || command.TrustedOrigin != c.trusted || command.ClusterVersion() > control.MinClusterVersion {
			t.Errorf("%+v: %+v, %v", c, command, err)
		}
	}
}
