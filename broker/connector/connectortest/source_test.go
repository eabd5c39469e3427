//go:build full

package connectortest_test

import (
	"os"
	"slices"
	"strings"
	"testing"

	"weida/broker/client"
	"weida/broker/connector"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

// Every finished line is published once, in order, whatever its length; the file is followed.
func TestSourceFollows(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t)
		long := strings.Repeat("x", 300_000)
		edge := strings.Repeat("y", wire.InlineMax)
		r.write("f", "one\n\nthree\n"+long+"\n"+edge+"\n"+edge+"y\nunfin")
		u := r.run(r.options(sourceSpec()))
		u.untilAt(6)
		r.grow("f", "ished\neight\n")
		u.untilAt(8)
		s := u.Status()
		if s.Phase != control.Ready || s.Reason != "" || s.Messages != 8 || s.Done {
			t.Errorf("%+v", s)
		}
		u.stop()
		r.holds(1, "one", "", "three", long, edge, edge+"y", "unfinished", "eight")
	})
}

// A file that is not followed is published to its end, its last line also without a newline; then Run ends.
func TestSourceOnce(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.write("f", "one\ntwo")
		o := r.options(with(sourceSpec(), "follow", "false"))
		u := r.run(o)
		u.finished()
		if s := u.Status(); !s.Done || s.Position != 2 {
			t.Errorf("%+v", s)
		}
		u = r.run(o)
		u.finished()
		r.holds(1, "one", "two")
		r.grow("f", " and more\n")
		u = r.run(o)
		u.untilWhy(control.Degraded, "FileChanged")
		u.stop()
		r.holds(1, "one", "two")
	})
}

// The connector goes on over restarts of itself and of its node, with and without its state file: nothing is
// lost, nothing is doubled, the order holds.
func TestSourceRestarts(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const n, phases = 9000, 6
		r := newRig(t)
		lines := numbered(1, n)
		r.write("f", text(lines[:n/phases]))
		u := r.run(r.options(sourceSpec()))
		for k := range phases {
			if k > 0 {
				r.grow("f", text(lines[k*n/phases:(k+1)*n/phases]))
			}
			u.untilAt(uint64(k*n/phases + n/phases/3)) // in the middle
			switch k % 3 {
			case 0: // the connector ends, and comes back knowing where it was
				u.stop()
				u = r.run(r.options(sourceSpec()))
			case 1: // it comes back without
				u.stop()
				r.remove(stateName)
				u = r.run(r.options(sourceSpec()))
			case 2: // the node goes
				r.Restart(0)
			}
		}
		u.untilAt(n)
		u.stop()
		r.holds(1, lines...)
	})
}

// The queue answers for what it has: lines that are sent again under their sequences are not stored again.
func TestSourceSendsAgain(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t)
		lines := numbered(1, 5000)
		r.write("f", text(lines))
		u := r.run(r.options(sourceSpec()))
		u.untilAt(5000)
		u.stop()
		r.remove(stateName)
		u = r.run(r.options(sourceSpec()))
		u.untilAt(5000)
		u.stop()
		r.holds(1, lines...)
		r.grow("f", "more\n")
		u = r.run(r.options(sourceSpec()))
		u.untilAt(5001)
		u.stop()
		r.holds(1, append(lines, "more")...)
	})
}

// A source that starts at the end passes over what is there, and over nothing that comes while it does not run.
func TestSourceStartsAtEnd(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t)
		o := r.options(with(sourceSpec(), "startAt", "end"))
		r.write("f", text(numbered(1, 10))+"unfin")
		u := r.run(o)
		u.untilAt(10)
		u.stop()
		r.grow("f", "ished\n12\n")
		u = r.run(o)
		u.untilAt(12)
		u.stop()
		r.holds(11, "unfinished", "12")
		r.remove(stateName) // the queue knows where it began
		r.grow("f", "13\n")
		u = r.run(o)
		u.untilAt(13)
		u.stop()
		r.holds(11, "unfinished", "12", "13")
	})
}

// A queue that does not exist is waited for; a file, too.
func TestSourceWaits(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t)
		spec := sourceSpec()
		spec.Queue = "later"
		u := r.run(r.options(spec))
		s := u.untilWhy(control.Pending, "FileNotFound")
		if !strings.Contains(s.Message, r.path("f")) {
			t.Error(s.Message)
		}
		r.write("f", "one\n")
		s = u.untilWhy(control.Pending, "QueueNotFound")
		if !strings.Contains(s.Message, "There is no queue of that name") {
			t.Error(s.Message)
		}
		r.MakeQueue("later", control.QueueSpec{})
		u.untilAt(1)
		r.Stop(0)
		r.grow("f", "two\n")
		u.untilWhy(control.Degraded, "Unreachable")
		r.Start(0)
		u.untilAt(2)
		u.stop()
	})
}

// A file that is not the one it was is not published from: nobody knows which of its lines are new.
func TestSourceOfAnotherFile(t *testing.T) {
	for _, c := range []struct {
		what   string
		change func(*rig)
	}{
		{"shorter", func(r *rig) { r.write("f", "one\n") }},
		{"replaced", func(r *rig) { r.write("f", "ONE\ntwo\nthree\nfour\n") }},
		{"moved away", func(r *rig) {
			r.Check(os.Rename(r.path("f"), r.path("f.1")))
			r.write("f", "other\nlines\nare here\nnow\n")
		}},
	} {
		virtual.Run(t, c.what, func(t *testing.T) {
			r := newRig(t)
			r.write("f", "one\ntwo\nthree\n")
			u := r.run(r.options(sourceSpec()))
			u.untilAt(3)
			c.change(r)
			u.untilWhy(control.Degraded, "FileChanged")
			u.stop()
			if c.what == "shorter" { // without a state file the queue's count tells
				r.remove(stateName)
				u = r.run(r.options(sourceSpec()))
				u.untilWhy(control.Degraded, "FileChanged")
				u.stop()
			}
			r.holds(1, "one", "two", "three")
			r.write("f", "one\ntwo\nthree\nfour\n")
			u = r.run(r.options(sourceSpec()))
			u.untilAt(4)
			u.stop()
			r.holds(1, "one", "two", "three", "four")
		})
	}
}

// A queue that has forgotten all that it confirmed gets nothing: every line would come again.
func TestSourceIsForgotten(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.write("f", "one\ntwo\n")
		u := r.run(r.options(sourceSpec()))
		u.untilAt(2)
		u.stop()
		r.MakeQueue("anew", control.QueueSpec{}) // like a recreated queue, it does not know the source's producer
		spec := sourceSpec()
		spec.Queue = "anew"
		u = r.run(r.options(spec))
		u.untilWhy(control.Degraded, "PositionForgotten")
		u.stop()
		if err := u.Forget(r.Ctx); err != nil { // so that it starts over
			t.Fatal(err)
		}
		u = r.run(r.options(spec))
		u.untilAt(2)
		u.stop()
		if got := text(r.drain("anew", 2)); got != "one\ntwo\n" {
			t.Errorf("the queue has %q", got)
		}
	})
}

// A source whose producer id was retired continues, and stores no line twice.
func TestSourceIsRetired(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.write("f", "one\ntwo\n")
		u := r.run(r.options(sourceSpec()))
		u.untilAt(2)
		u.stop()
		r.Check(r.Client().Retire(r.Ctx, "q", "connector-7"))
		r.grow("f", "three\n")
		u = r.run(r.options(sourceSpec()))
		u.untilAt(3)
		u.stop()
		r.holds(1, "one", "two", "three")
	})
}

// A line below one that the queue has may be missing there: it was refused for the moment when the source was killed.
// It is found without a state file, too.
func TestSourceFillsGap(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		const n, missing = 2000, 1500
		r := newRig(t)
		r.MakeQueue("small", control.QueueSpec{Limits: control.QueueLimits{MessageBytes: 100}})
		r.queue = "small"
		lines := numbered(1, n)
		r.write("f", text(lines))
		p := r.Producer(r.Client(), "small", client.ProducerOptions{Want: wire.Stored(wire.Flushed), ID: "connector-7"})
		for i, l := range lines[:n-20] {
			if i+1 == missing {
				l = strings.Repeat("x", 101) // refused for a reason, so that its place stays open
			}
			r.Check(p.Send(r.Ctx, client.Message{Bytes: []byte(l), Seq: uint64(i + 1)}, nil))
		}
		r.Check(p.Close(r.Ctx))
		spec := sourceSpec()
		spec.Queue = "small"
		u := r.run(r.options(spec))
		u.untilAt(n)
		u.stop()
		var want []message
		for _, i := range slices.Concat(upTo(1, missing-1), upTo(missing+1, n-20), []int{missing}, upTo(n-19, n)) {
			want = append(want, message{uint64(i), lines[i-1]})
		}
		if got := r.inQueue(); !slices.Equal(got, want) {
			t.Errorf("%d messages, want %d: %v", len(got), len(want), got)
		}
	})
}

// upTo is the numbers from first to last.
func upTo(first, last int) (list []int) {
	for i := first; i <= last; i++ {
		list = append(list, i)
	}
	return list
}

// Evidence that the queue cannot give is not weakened: nothing is published.
func TestSourceIsNotWeakened(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.write("f", "one\n")
		spec := sourceSpec()
		spec.Evidence = "replicated:3:flushed"
		u := r.run(r.options(spec))
		u.untilWhy(control.Degraded, "NotOffered")
		u.until("the remedy", func(s connector.Status) bool {
			return strings.HasSuffix(s.Message, "; change spec.evidence or the queue")
		})
		u.stop()
		r.holds(1)
	})
}

// A line that the queue refuses stops the source; it continues when the queue has space.
func TestSourceMeetsFullQueue(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.MakeQueue("small", control.QueueSpec{Limits: control.QueueLimits{Messages: 50}})
		lines := numbered(1, 400)
		r.write("f", text(lines))
		spec := sourceSpec()
		spec.Queue = "small"
		u := r.run(r.options(spec))
		u.untilWhy(control.Degraded, "QueueFull")
		got := r.drain("small", 400)
		u.untilAt(400)
		u.stop()
		slices.Sort(got)
		slices.Sort(lines)
		if !slices.Equal(got, lines) {
			t.Errorf("%d messages, or not the lines", len(got))
		}
	})
}

// A second one with the same uid waits: they would tread on each other.
func TestOnlyOneRuns(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.write("f", "one\n")
		first := r.run(r.options(sourceSpec()))
		first.untilAt(1)
		second := r.run(r.options(sourceSpec()))
		second.untilWhy(control.Pending, "Locked")
		first.stop()
		second.untilAt(1)
		second.stop()
		r.holds(1, "one")
	})
}
