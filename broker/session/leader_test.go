package session

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weida/broker/control"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/wire"
	"weida/raftstore"
)

// When a leader term ends, a message with an uncommitted entry is indeterminate, and one without an entry is refused. A
// producer with an id gets neither answer: its stream ends, and it resends to the new leader.
func TestLostLeadership(t *testing.T) {
	for _, id := range []string{"", "p1"} {
		d := newScriptedGroup(t, 3)
		d.server.locator.router = secondNode{}
		d.leads(5)
		p := d.producer(id, storedFlushed)
		base := d.last()
		p.publish(wire.Publish{Seq: 1}, wire.Publish{Seq: 2, Want: replicated(3)})
		p.publish(wire.Publish{Seq: 3, Want: wire.Accepted()}, wire.Publish{Seq: 4})
		d.append()
		p.answers()
		d.held(base+1, base+1)
		d.commit(base + 1)
		if f := one[*wire.EvidenceFrame](p); f.First != 1 || f.Count != 1 {
			t.Fatalf("%+v", f)
		}
		d.follows(6, 2)
		d.full = &raftstore.NotLeaderError{Group: 9, Term: 6}
		p.publish(wire.Publish{Seq: 5})
		var got []uint64
		for _, f := range p.answers() {
			switch f := f.(type) {
			case *wire.Below:
				got = append(got, f.Seq)
				if f.Seq != 2 || f.Evidence != replicated(2) {
					t.Errorf("%+v", f)
				}
			case *wire.Indeterminate:
				got = append(got, f.Seq)
				if f.Seq != 4 || f.Code != wire.LeaderChanged || f.Detail != "Node 2 leads it in term 6" {
					t.Errorf("%+v", f)
				}
			case *wire.Refused:
				got = append(got, f.Seq)
				if f.Seq != 5 || f.Code != wire.LedElsewhere {
					t.Errorf("%+v", f)
				}
			}
		}
		slices.Sort(got)
		if want := []uint64{2, 4, 5}; id == "" && !slices.Equal(got, want) || id != "" && len(got) > 0 {
			t.Errorf("producer %q: answers of %v", id, got)
		}
		if !p.drain(t.Context()) {
			t.Error("the stream is held up by what has no answer")
		}
		why := p.whyEnded()
		if why == nil || why.To == nil || why.To.Term != 6 || why.To.Host != "n2.example" || why.To.Queue != "demo" ||
			why.To.Node != [32]byte(second.Fingerprint) {
			t.Errorf("the stream ends with %+v", why)
		}
	}
}

// An entry committed before the term ended is answered with evidence, even if it is applied later. Another leader's
// entry at the index of a lost one is not mistaken for it.
func TestCommittedBeforeTheLeadershipEnded(t *testing.T) {
	d := newScriptedGroup(t, 3)
	d.leads(5)
	p := d.producer("", storedFlushed)
	p.publish(wire.Publish{Seq: 1})
	d.append()
	p.publish(wire.Publish{Seq: 2, Want: replicated(3)})
	d.append()
	p.publish(wire.Publish{Seq: 3})
	d.append()
	d.held(2, 2)
	d.marks.Committed = 2
	d.moved() // nothing is applied yet
	p.nothing()
	d.follows(6, 2)
	if f := one[*wire.Indeterminate](p); f.Seq != 3 {
		t.Errorf("%+v", f)
	}
	d.replace(3, 6, queue.Command{Kind: queue.Publish})
	d.marks.Held = [raftstore.MaxVoters]raftstore.Index{}
	d.commit(3)
	list := p.answers()
	if len(list) != 2 {
		t.Fatalf("%+v", list)
	}
	if f, ok := list[0].(*wire.EvidenceFrame); !ok || f.First != 1 || f.Evidence != replicated(2) || f.Offset != 0 {
		t.Errorf("%+v", list[0])
	}
	if f, ok := list[1].(*wire.Below); !ok || f.Seq != 2 || f.Evidence != replicated(2) || f.Offset != 1 {
		t.Errorf("%+v", list[1])
	}
	if n := d.q.Counts().In; n != 3 {
		t.Errorf("%d messages in the queue", n)
	}
}

// Losing and regaining leadership between two calls of Role starts a new LeaderTerm.
func TestLeadershipAgain(t *testing.T) {
	d := newScriptedGroup(t, 3)
	d.leads(5)
	p := d.producer("", storedFlushed)
	p.publish(wire.Publish{Seq: 1})
	d.append()
	first := d.q.Leadership().Local
	d.leads(5)
	if d.q.Leadership().Local != first {
		t.Error("the same term made another LeaderTerm")
	}
	d.leads(7)
	select {
	case <-first.Done():
	default:
		t.Error("streams of the first term continue")
	}
	if f := one[*wire.Indeterminate](p); f.Seq != 1 || f.Code != wire.LeaderChanged {
		t.Errorf("%+v", f)
	}
	if now := d.q.Leadership().Local; now == nil || first.NewSession() >= now.NewSession() {
		t.Error("the second term reuses session numbers of the first")
	}
}

// A group that stops, because its replica is removed or reopened, ends the leader term, so no stream waits for it.
func TestGroupStops(t *testing.T) {
	d := newScriptedGroup(t, 3)
	d.leads(5)
	p := d.producer("", replicated(3))
	p.publish(wire.Publish{Seq: 1})
	d.append()
	d.held(1, 1)
	d.commit(1)
	p.publish(wire.Publish{Seq: 2})
	d.append()
	p.nothing()
	d.marks.Committed = 2 // and it will not be applied
	d.moved()
	d.q.Group().Stop()
	list := p.answers()
	if len(list) != 2 {
		t.Fatalf("%+v", list)
	}
	if f, ok := list[0].(*wire.Indeterminate); !ok || f.Seq != 2 || f.Code != wire.LeaderChanged {
		t.Errorf("%+v", list[0])
	}
	if f, ok := list[1].(*wire.Below); !ok || f.Seq != 1 || f.Evidence != replicated(2) {
		t.Errorf("%+v", list[1])
	}
	if !p.drain(t.Context()) || p.whyEnded() == nil || d.q.Leadership().Local != nil {
		t.Errorf("the stream goes on: %v", p.whyEnded())
	}
}

// A queue whose replica closes counts as deleted only if the registry says so.
func TestQueueIsGone(t *testing.T) {
	d := newScriptedGroup(t, 3)
	q := d.q
	if why := d.server.locator.gone(q); why.Code != wire.LeaderChanged {
		t.Errorf("%v", why)
	}
	q = newQueue("demo", q.ID()+1, control.QueueSpec{}, testClock{}) // an older one of that name
	if why := d.server.locator.gone(q); why.Code != wire.QueueDeleted {
		t.Errorf("%v", why)
	}
}

// When a leader term ends, a waiting command is indeterminate if it has an entry, and refused otherwise.
func TestCommandsWhenLeadershipEnds(t *testing.T) {
	d := newScriptedGroup(t, 3)
	d.leads(5)
	d.server.locator.router = secondNode{}
	ask := func() chan *wire.Error {
		ch := make(chan *wire.Error, 1)
		s := &d.server.locator
		go func() {
			_, err := s.ask(context.WithoutCancel(t.Context()), d.q, queue.Command{Kind: queue.Purge, Session: 1})
			ch <- err
		}()
		return ch
	}
	placed := ask()
	for d.append() == 0 {
		time.Sleep(time.Millisecond)
	}
	d.follows(6, 2)
	if err := <-placed; err == nil || err.Code != wire.LeaderChanged {
		t.Errorf("with an entry: %v", err)
	}
	d.full = &raftstore.NotLeaderError{Group: 9, Term: 6, Leader: raftstore.Leader{Node: 2}}
	if err := <-ask(); err == nil || err.Code != wire.LedElsewhere || err.To == nil || err.To.Term != 6 {
		t.Errorf("without: %v", err)
	}
}

// A settle that arrives after the term ended, before the next leader is known, ends its stream with LeaderChanged and
// not with NoQuorum. The client then reopens the stream.
func TestSettleDuringLeaderChange(t *testing.T) {
	d := newScriptedGroup(t, 3)
	d.leads(5)
	c := &consumer{session: &session{server: d.server}, queue: d.q, stream: noStream{}}
	c.settled = sync.NewCond(&c.mu)
	c.engine, _ = d.q.NewConsumer(d.q.Leadership().Local, "s", c)
	d.full = &raftstore.NotLeaderError{Group: 9, Term: 6}
	c.requests.commands = []queue.Command{{Kind: queue.Settle}}
	if err := c.propose(t.Context()); err == nil || err.Code != wire.LeaderChanged {
		t.Errorf("not taken: %v", err)
	}
	c.Dropped(d.full)
	if err := c.failed(); err == nil || err.Code != wire.LeaderChanged {
		t.Errorf("dropped: %v", err)
	}
	d.server.locator.router = secondNode{}
	d.follows(6, 2)
	c.requests.commands = []queue.Command{{Kind: queue.Settle}}
	if err := c.propose(t.Context()); err == nil || err.To == nil || err.To.Term != 6 {
		t.Errorf("with a leader known: %v", err)
	}
}

// commands returns the proposed commands that have no entry yet.
func (d *scriptedGroup) commands() (list []queue.Command) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, b := range d.asked {
		for _, item := range b.Items {
			c, err := queue.Decode(item.Command)
			if err != nil {
				d.t.Fatal(err)
			}
			list = append(list, c)
		}
	}
	return list
}

// put appends and commits one command as another leader would have.
func (d *scriptedGroup) put(term raftstore.Term, c queue.Command) {
	d.replace(d.last()+1, term, c)
	d.commit(d.last())
}

// Consumers of the previous leader or owner may reattach within the grace, and are detached after it. Ephemeral
// subscriptions end at once. A follower proposes none of this.
func TestReattachGrace(t *testing.T) {
	for _, back := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			d := newScriptedGroup(t, 3)
			d.follows(5, 2)
			d.put(5, queue.Command{Kind: queue.Attach, Subscription: "s", Session: 900<<32 + 70, Limit: 10})
			d.put(5, queue.Command{Kind: queue.Attach, Subscription: "~46", Session: 5<<32 + 71, Limit: 1})
			d.put(5, queue.Command{Kind: queue.Publish})
			d.put(5, queue.Command{Kind: queue.Publish})
			time.Sleep(time.Hour)
			if list := d.commands(); len(list) > 0 {
				t.Fatalf("a follower proposed %+v", list)
			}
			d.leads(6)
			isTick := func(c queue.Command) bool { return c.Kind == queue.Tick }
			list := slices.DeleteFunc(d.commands(), isTick)
			if len(list) != 1 || list[0].Kind != queue.Unsubscribe || list[0].Subscription != "~46" {
				t.Fatalf("proposed at first: %+v", list)
			}
			d.append()
			d.commit(d.last())
			r := d.q.Leadership().Local
			if back {
				d.put(6, queue.Command{Kind: queue.Attach, Subscription: "s", Session: r.NewSession()})
			}
			time.Sleep(engine.ReattachGrace - time.Millisecond)
			synctest.Wait()
			if list := d.commands(); len(list) > 0 {
				t.Fatalf("proposed within the grace: %+v", list)
			}
			time.Sleep(2 * time.Millisecond)
			synctest.Wait()
			if list := slices.DeleteFunc(d.commands(), isTick); len(list) != 1 || list[0].Kind != queue.DetachBelow {
				t.Fatalf("proposed after the grace: %+v", list)
			}
			d.append()
			d.commit(d.last())
			attached := false
			d.q.Read(func(s *queue.State) {
				s.Attachments(func(_ string, session uint64) { attached = attached || session != 0 })
			})
			if attached != back {
				t.Errorf("it came back: %v, and is attached: %v", back, attached)
			}
			d.follows(8, 2)
		})
	}
}

// A leader that steps down within the grace leaves detaching to the next.
func TestStepDownWithinTheGrace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newScriptedGroup(t, 3)
		d.follows(5, 2)
		d.put(5, queue.Command{Kind: queue.Attach, Subscription: "s", Session: 5<<32 + 70, Limit: 10})
		d.leads(6)
		time.Sleep(engine.ReattachGrace / 2)
		d.follows(7, 2)
		time.Sleep(engine.ReattachGrace)
		synctest.Wait()
		if list := d.commands(); len(list) > 0 {
			t.Errorf("proposed: %+v", list)
		}
	})
}

// A request waits at most LeaderTimeout for a leader. It is then served, redirected, or refused with NoQuorum.
func TestFindLeader(t *testing.T) {
	find := func(d *scriptedGroup, name string) chan *wire.Error {
		ch := make(chan *wire.Error, 1)
		s := &d.server.locator
		go func() {
			_, _, err := s.find(d.t.Context(), name)
			ch <- err
		}()
		synctest.Wait()
		return ch
	}
	synctest.Test(t, func(t *testing.T) {
		d := newScriptedGroup(t, 3)
		d.server.locator.router = secondNode{}
		d.follows(5, 2)
		ch := find(d, "demo")
		if err := <-ch; err == nil || err.To == nil || err.To.Term != 5 {
			t.Errorf("led elsewhere: %v", err)
		}
		ch = find(d, "far")
		if err := <-ch; err == nil || err.To == nil || err.To.Term != 0 || err.To.Queue != "far" {
			t.Errorf("not here: %v", err)
		}
		d.follows(6, 0)
		ch = find(d, "demo")
		time.Sleep(LeaderTimeout - time.Millisecond)
		d.follows(6, 1) // this node, whose term has no entry applied yet
		synctest.Wait()
		d.leads(6)
		if err := <-ch; err != nil {
			t.Errorf("led here at last: %v", err)
		}
		d.follows(7, 0)
		ch = find(d, "demo")
		start := time.Now()
		if err := <-ch; err == nil || err.Code != wire.NoQuorum || time.Since(start) != LeaderTimeout {
			t.Errorf("led by nobody: %v after %v", err, time.Since(start))
		}
		d.follows(8, 3)
		ch = find(d, "demo")
		if err := <-ch; err == nil || err.Code != wire.NoQuorum || err.Error() == "" {
			t.Errorf("led by a node without an address: %v", err)
		}
	})
}

// A request at the start of an election fails with the new leader's address once that is known, and not with NoQuorum.
func TestRequestDuringElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newScriptedGroup(t, 3)
		d.server.locator.router = secondNode{}
		d.leads(5)
		d.full = &raftstore.NotLeaderError{Group: 9, Term: 6}
		ch := make(chan *wire.Error, 1)
		s := &d.server.locator
		ask := func() {
			_, err := s.ask(t.Context(), d.q, queue.Command{Kind: queue.Register, Producer: "p", Session: 1})
			ch <- err
		}
		d.follows(6, 0)
		go ask()
		synctest.Wait()
		if len(ch) > 0 {
			t.Fatalf("answered before anybody leads: %v", <-ch)
		}
		d.follows(7, 2)
		if err := <-ch; err == nil || err.To == nil || err.To.Term != 7 {
			t.Errorf("led elsewhere now: %v", err)
		}
		d.follows(8, 0)
		go ask()
		synctest.Wait()
		d.leads(9)
		if err := <-ch; err == nil || err.Code != wire.LeaderChanged {
			t.Errorf("led here again: %v", err)
		}
	})
}

// A message that meets a leader change is refused with LeaderChanged, and not with NoQuorum.
func TestPublishDuringLeaderChange(t *testing.T) {
	d := newScriptedGroup(t, 3)
	d.leads(5)
	p := d.producer("", wire.Replicated(2, wire.Flushed))
	d.full = &raftstore.NotLeaderError{Group: 9, Term: 6}
	d.follows(6, 0)
	p.publish(wire.Publish{Seq: 1})
	if f := one[*wire.Refused](p); f.Code != wire.LeaderChanged {
		t.Errorf("%+v", f)
	}
}

// A request that names a queue while the node learns of its deletion and recreation gets the new queue.
func TestFindRecreatedQueue(t *testing.T) {
	d := newScriptedGroup(t, 3)
	d.leads(5)
	fresh := d.q
	old := newQueue("demo", fresh.ID()-1, control.QueueSpec{}, testClock{})
	old.SetReady()
	put := d.queues.local.Store
	put(old)
	found := make(chan *wire.Error, 1)
	waits := watchedContext{t.Context(), make(chan struct{}, 1)}
	go func() {
		q, _, err := d.server.locator.find(waits, "demo")
		if err == nil && q != fresh {
			t.Errorf("queue %d", q.ID())
		}
		found <- err
	}()
	<-waits.asked // for the old one's leader
	put(fresh)
	old.Disconnect()
	if err := <-found; err != nil {
		t.Error(err)
	}
}

// watchedContext reports that somebody is about to wait on it.
type watchedContext struct {
	context.Context
	asked chan struct{}
}

func (c watchedContext) Done() <-chan struct{} {
	select {
	case c.asked <- struct{}{}:
	default:
	}
	return c.Context.Done()
}

func TestGraceLastsWhileConsumersResume(t *testing.T) {
	for resumes, want := range map[uint64]time.Duration{2: 10 * time.Second, 20: 22 * time.Second, 99: 61 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			d := newScriptedGroup(t, 3)
			attach := func(n, session uint64) queue.Command {
				return queue.Command{Kind: queue.Attach, Subscription: fmt.Sprint("s", n), Session: session, Token: n + 1}
			}
			d.follows(5, 2)
			for n := range resumes {
				d.put(5, attach(n, 5<<32+n))
			}
			d.leads(6)
			began := time.Now()
			detaches := func(c queue.Command) bool { return c.Kind == queue.DetachBelow }
			for n := uint64(0); n < 100 && !slices.ContainsFunc(d.commands(), detaches); n++ {
				if n < resumes {
					d.put(6, attach(n, d.q.Leadership().Local.NewSession()))
				}
				time.Sleep(time.Second)
				synctest.Wait()
			}
			if got := time.Since(began); got != want {
				t.Errorf("with a resume in each of %d seconds, the grace lasts %v, want %v", resumes, got, want)
			}
		})
	}
}
