package cluster

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"weida/broker/control"
	"weida/broker/endpoint/peer"
)

func nodes(numbers ...uint64) (list []control.Node) {
	for _, n := range numbers {
		list = append(list, control.Node{Metadata: control.Metadata{UID: n}})
	}
	return list
}

func TestLinksAreUpdatedOnlyForOtherNodes(t *testing.T) {
	m := membership{self: 1}
	if m.update(nil) || !m.update(nodes(1, 2, 3)) || m.update(nodes(1, 2, 3)) {
		t.Error("only the first list of nodes needs an update")
	}
	restarted := nodes(1, 2, 3)
	restarted[1].Status.Incarnation++
	if !m.update(restarted) {
		t.Error("a new incarnation needs an update")
	}
}

func TestRemovedWhenAMajorityOfTheOthersRejects(t *testing.T) {
	m := membership{self: 1}
	m.update(nodes(1, 2, 3, 4, 5))
	if m.rejectedBy(2) || m.rejectedBy(3) || m.rejectedBy(9) {
		t.Fatal("removed by two of four members")
	}
	if m.acceptedBy(3); m.rejectedBy(4) {
		t.Fatal("a node that accepts again still counts")
	}
	if !m.rejectedBy(5) {
		t.Fatal("not removed by three of four members")
	}
	if m.update(nodes(2, 3, 4, 5)); m.rejectedBy(3) {
		t.Error("removed although its registry does not list it yet")
	}
}

func TestJobsOfAQueueRunOneAtATime(t *testing.T) {
	ended, release, failed := make(chan uint64), make(chan struct{}), errors.New("failed")
	r := jobRunner{tasks: newTasks(), done: func(uid uint64) { ended <- uid }}
	start := func(f func(context.Context) error, want error) {
		t.Helper()
		if err := r.start(7, f); !errors.Is(err, want) {
			t.Fatalf("got %v, want %v", err, want)
		}
	}
	never := func(context.Context) error { t.Error("the job ran"); return nil }
	start(func(context.Context) error { <-release; return failed }, nil)
	start(never, nil)
	if !r.busy(7) || r.busy(8) {
		t.Error("the wrong queue is busy")
	}
	close(release)
	<-ended
	start(never, failed)
	start(func(context.Context) error { return nil }, nil)
	<-ended
	r.tasks.stop()
	start(never, nil)
	r.tasks.stop()
}

func TestDamageIsCountedOnceAndSetAsideSlowly(t *testing.T) {
	var d DamageLog
	if !d.found(asideOf(5, 1), reasonCorrupt) || d.found(asideOf(5, 1), reasonMissing) {
		t.Error("a replica is not counted exactly once")
	}
	now := time.Unix(1, 0)
	d.setAside(5, now)
	if damaged, aside := d.Counts(); len(damaged) != 1 || damaged[reasonCorrupt] != 1 || aside != 1 {
		t.Errorf("damaged %v, set aside %d", damaged, aside)
	}
	if d.cooldown(5, now) != SetAsideInterval || d.cooldown(5, now.Add(time.Hour)) != 0 || d.cooldown(6, now) != 0 {
		t.Error("the cooldown is not per group, or does not end")
	}
}

// An operator has asked for a removal, so it must not set off an alert on errors in the log.
func TestOnlyUnplannedDisplacementLogsAnError(t *testing.T) {
	for level, cause := range map[string]error{"INFO": &RemovedError{Number: 4}, "ERROR": &peer.DisplacedError{}} {
		var log strings.Builder
		d := displacement{log: slog.New(slog.NewTextHandler(&log, nil)), closeLinks: func() {}, done: make(chan struct{})}
		d.set(cause)
		if !strings.Contains(log.String(), "level="+level) || !errors.Is(d.cause(), cause) {
			t.Errorf("%T: the cause is %v and the log has %q, want the level %s", cause, d.cause(), log.String(), level)
		}
	}
}
