package features_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"weida/broker"
	"weida/broker/control"
	"weida/broker/session"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

// Each message gets the evidence it asked for or better, never less; offsets are dense.
func TestEvidenceCoversTheWant(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		p := r.DemoProducer(wire.Stored(wire.Flushed))
		if p.Opened.Offer != wire.Stored(wire.Flushed) || p.Opened.InFlight != session.InFlightMessagesMax {
			t.Errorf("opened: %+v", p.Opened)
		}
		first := p.Put(1, "flushed by default")
		if first.Evidence != wire.Stored(wire.Flushed) || first.Offset != 0 || first.Term == 0 {
			t.Errorf("stored:flushed: %+v", first)
		}
		p.Send(&wire.Publish{Seq: 2, Low: 2, Want: wire.Stored(wire.Written), Body: []byte("written")})
		e := rig.Frame[*wire.EvidenceFrame](p)
		if !e.Evidence.Covers(wire.Stored(wire.Written)) || e.Offset != 1 || e.Term != first.Term {
			t.Errorf("stored:written: %+v", e)
		}
		p.Send(&wire.Publish{Seq: 3, Low: 3, Want: wire.Accepted(), Body: []byte("accepted")})
		if e := rig.Frame[*wire.EvidenceFrame](p); e.Evidence != wire.Accepted() {
			t.Errorf("accepted: %+v", e)
		}
		c := r.DemoConsumer("s", 10)
		for i, body := range []string{"flushed by default", "written", "accepted"} {
			c.Get(uint64(i), 1, body)
		}
	})
}

// The same sequence again gives the evidence of the first message and never a second copy: on the same
// stream, on another one, after a restart, and when the message is settled.
func TestRetriesAreSafe(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := rig.NewFrames(t)
		p := r.Named("p")
		if p.Opened.Next != 1 || p.Opened.Low > 1 {
			t.Fatalf("a new producer: %+v", p.Opened)
		}
		p.Say(1, 1, "one")
		first := p.StoredAt(1, 0)
		p.Say(1, 1, "one")
		if again := p.StoredAt(1, 0); again.Term != first.Term {
			t.Errorf("term %d, then %d", first.Term, again.Term)
		}
		p.Say(2, 1, "two")
		p.StoredAt(2, 1)
		r.Reopen()
		p = r.Named("p")
		if p.Opened.Next != 3 {
			t.Errorf("after a restart: %+v", p.Opened)
		}
		p.Say(1, 1, "one")
		if again := p.StoredAt(1, 0); again.Term != first.Term {
			t.Errorf("term %d, then %d after a restart", first.Term, again.Term)
		}
		c := r.DemoConsumer("s", 10)
		one := c.Get(0, 1, "one")
		c.Get(1, 1, "two")
		c.Settle(one, wire.Accept, wire.OK)
		p.Say(1, 1, "one")
		p.StoredAt(1, 0)
		p.Say(3, 1, "three")
		p.StoredAt(3, 2)
		if d := c.Get(2, 1, "three"); d.Producer != "p" || d.Seq != 3 {
			t.Errorf("delivered %+v", d)
		}
	})
}

// A file goes line by line into a replicated queue and out of it into another file, by connectors that the registry
// places; they go on when the nodes are stopped and started one after the other.
func TestFileConnectors(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		files := t.TempDir()
		r := rig.NewCluster(t, 3, func(c *broker.Config) { c.Connectors = files })
		in, out := filepath.Join(files, "in"), filepath.Join(files, "out")
		var want strings.Builder
		write := func(n int) {
			t.Helper()
			f, err := os.OpenFile(in, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
			r.Check(err)
			for range n {
				line := fmt.Sprintf("line %d\n", strings.Count(want.String(), "\n"))
				want.WriteString(line)
				if _, err := f.WriteString(line); err != nil {
					t.Fatal(err)
				}
			}
			r.Check(f.Close())
		}
		write(200)
		r.MakeQueue("q", control.QueueSpec{Replicas: 3})
		r.Connect("in", control.ConnectorSpec{
			Protocol: "file", Direction: "source", Address: "in", Queue: "q", Evidence: "replicated:2:flushed", Loss: "none",
			Policy: map[string]string{"follow": "true"},
		})
		r.Connect("out", control.ConnectorSpec{
			Protocol: "file", Direction: "sink", Address: "out", Queue: "q", Evidence: "flushed", Loss: "duplicates",
			Policy: map[string]string{"node": "n2"},
		})
		r.Becomes("in", control.Ready)
		r.Becomes("out", control.Ready)
		same := func() {
			t.Helper()
			r.Until("all lines have come out", func() bool {
				b, err := os.ReadFile(out)
				return err == nil && rig.First(string(b)) == want.String()
			})
		}
		same()
		for i := range r.Nodes {
			r.Stop(i)
			write(50)
			r.Start(i)
			same()
		}
		r.Change(control.Mutation{Verb: control.Delete, Kind: control.KindConnector, Name: "in"})
		r.Until("one connector is left", func() bool { return len(r.Any().Registry().Connectors) == 1 })
	})
}
