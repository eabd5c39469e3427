package dormant

import (
	"context"
	"time"

	"weida/broker/control"
	"weida/internal/host/wait"
)

// watchPoll is the time between two looks at the registry and the disk.
const watchPoll = 250 * time.Millisecond

// watch opens the replicas whose summaries have ceased to hold because of the registry or the disk.
type watch struct {
	replicas *Replicas
	version  uint64 // of the registry at the last look
	cluster  uint64 // its ClusterDigest
	full     bool   // the disk had no space then
}

func newWatch(s *Replicas) *watch {
	w := &watch{replicas: s}
	s.o.Registry.Read(func(state *control.State) {
		w.version = state.Version()
		w.cluster = ClusterDigest(state)
	})
	return w
}

func (w *watch) run(ctx context.Context) {
	for wait.Tick(ctx, watchPoll) {
		w.followRegistry()
		w.followDisk()
	}
}

// followRegistry visits all dormant replicas only after a change of the nodes, or of thousands of records.
func (w *watch) followRegistry() {
	var changes []control.Change
	before, complete := w.cluster, true
	w.replicas.o.Registry.Read(func(state *control.State) {
		if state.Version() != w.version {
			changes, complete = state.Changes(w.version, control.HistoryMax)
			w.version = state.Version()
			w.cluster = ClusterDigest(state)
		}
	})
	for i := range changes {
		if summary := w.replicas.Set.Get(changes[i].UID); summary != nil {
			w.check(summary)
		}
	}
	if !complete || w.cluster != before {
		for _, summary := range w.replicas.Set.All() {
			w.check(summary)
		}
	}
}

func (w *watch) check(summary *Summary) {
	if w.replicas.o.Registry.QueueVersion(summary.Group.ID) != summary.Version {
		w.replicas.ask(summary.Group.ID, byRegistry)
	} else if summary.Cluster != w.cluster {
		w.replicas.OpenLater(summary)
	}
}

// followDisk opens replicas when the disk becomes full, so that their leaders move and the status names them. None
// closes until there is space, so it opens no more than the node has memory for.
func (w *watch) followDisk() {
	was := w.full
	w.full = w.replicas.o.DiskFull()
	if !w.full || was {
		return
	}
	all := w.replicas.Set.All()
	for _, summary := range all[:min(len(all), max(w.replicas.openMax()-w.replicas.o.OpenCount(), 0))] {
		w.replicas.OpenLater(summary)
	}
}

// ClockStepped opens the replicas whose next leaders have to record a step of the time of day.
func (s *Replicas) ClockStepped() {
	for _, summary := range s.Set.All() {
		if summary.Due != 0 || summary.Group.Tail.Messages > 0 {
			s.OpenLater(summary)
		}
	}
}
