package dormant

import (
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weida/broker/queue/engine"
	"weida/raftstore"
)

// linesRig has closed replicas with the uids from 1 on. One that opens only says whether it is quiescent.
type linesRig struct {
	*Replicas
	t         *testing.T
	open      atomic.Int64
	quiescent atomic.Bool // of all replicas
	openings  atomic.Int64
}

type systemClock struct{}

func (systemClock) Now() time.Time { return time.Now() }

func (systemClock) AfterFunc(d time.Duration, f func()) func() bool { return time.AfterFunc(d, f).Stop }

type restingGroup struct {
	raftstore.Group
	quiescent *atomic.Bool
}

func (g restingGroup) Status() raftstore.Status {
	return raftstore.Status{Replication: &raftstore.Replication{Quiesced: g.quiescent.Load()}}
}

// newLinesRig asks for count replicas.
func newLinesRig(t *testing.T, kind asker, count uint64, quiescent bool) *linesRig {
	r, log := &linesRig{t: t}, slog.New(slog.DiscardHandler)
	r.quiescent.Store(quiescent)
	q := engine.New(engine.Options{Name: "q", ID: 1, Log: log, Clock: systemClock{}})
	engine.NewMachine(q).Attach(restingGroup{quiescent: &r.quiescent})
	r.Replicas = NewReplicas(Options{
		OpenCount: func() int { return int(r.open.Load()) },
		Queue:     func(uint64) *engine.Queue { return q },
		Open:      func(uint64, *engine.Past, *Summary) { r.open.Add(1) },
		Opened:    func(uint64) { r.openings.Add(1) },
	})
	r.room = pacedRoom
	r.running = true
	t.Cleanup(r.Stop)
	r.mu.Lock()
	defer r.mu.Unlock()
	for uid := range count {
		r.byUID[uid+1] = new(closedReplica)
		r.askLocked(uid+1, kind)
	}
	return r
}

// wantAfter lets time pass, and checks how many replicas have been opened.
func (r *linesRig) wantAfter(d time.Duration, least, most int64) {
	r.t.Helper()
	time.Sleep(d)
	synctest.Wait()
	if got := r.openings.Load(); got < least || got > most {
		r.t.Fatalf("%d replicas were opened, want %d to %d", got, least, most)
	}
}

func TestBackgroundOpeningsWaitForElections(t *testing.T) {
	for _, kind := range []asker{byRegistry, inBackground} {
		synctest.Test(t, func(t *testing.T) {
			const count = 4 * pacedWorkers
			r := newLinesRig(t, kind, count, false)
			r.wantAfter(pacedWait-pacedPoll, pacedWorkers, pacedWorkers)
			r.wantAfter(3*pacedPoll, 2*pacedWorkers, 2*pacedWorkers) // replicas that never rest do not stop the line
			r.quiescent.Store(true)
			r.wantAfter(pacedPoll, count, count)
		})
	}
}

func TestBackgroundOpeningsWaitForClosings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const full = pacedRoom + pacedWorkers // each worker may open one beyond the room
		r := newLinesRig(t, inBackground, 4*pacedRoom, true)
		r.wantAfter(time.Second, pacedRoom, full+pacedWorkers)
		before := r.openings.Load()
		r.wantAfter(time.Second, before, before)

		r.open.Store(0)
		r.wantAfter(time.Second, before+pacedRoom, before+full+pacedWorkers)

		// The replicas stay open, so the room grows.
		before = r.openings.Load()
		r.wantAfter(pacedWait, before+2*pacedWorkers, before+(pacedGrowth+2)*pacedWorkers)
	})
}

func TestUrgentOpeningsAreNotPaced(t *testing.T) {
	for _, kind := range []asker{byClient, byPeer, byDeadline} {
		synctest.Test(t, func(t *testing.T) {
			const count = pacedRoom + 2*pacedWorkers
			newLinesRig(t, kind, count, false).wantAfter(0, count, count)
		})
	}
}

func TestClientPassesAPacedLine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const last = 2 * pacedWorkers
		r := newLinesRig(t, inBackground, last, false)
		r.wantAfter(0, pacedWorkers, pacedWorkers)
		r.ask(last, byClient)
		r.wantAfter(0, pacedWorkers+1, pacedWorkers+1)
		r.quiescent.Store(true)
		r.wantAfter(pacedPoll, last, last) // it is not opened a second time
	})
}
