//go:build full

package history_test

import (
	"math"
	"strings"
	"testing"
	"time"

	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
)

func (r *readersRig) details() *status.ReaderDetails {
	r.T.Helper()
	d, err := r.Admin(0).ReaderDetails(r.Ctx, "q")
	r.Check(err)
	return d
}

func (r *readersRig) expectNotices(reasons string) {
	r.T.Helper()
	var got []string
	for _, n := range status.NoticesOf(new(r.Live("q"))) {
		got = append(got, n.Reason)
	}
	if strings.Join(got, " ") != reasons {
		r.T.Errorf("the notices are %q, want %q", got, reasons)
	}
}

func TestCursorOfAnEarlierQueue(t *testing.T) {
	withReaders(t, control.QueueSpec{Stream: true}, func(r *readersRig) {
		r.add(15)
		early, late := r.read("5", client.ReadOptions{}).Cursor(), r.read("next", client.ReadOptions{}).Cursor()
		r.Change(control.Mutation{Verb: control.Delete, Kind: control.KindQueue, Name: "q"})
		r.Until("the queue is gone", func() bool { return len(r.Nodes[0].Registry().Queues) == 0 })
		r.MakeQueue("q", control.QueueSpec{Stream: true})
		r.end = 0
		r.add(18)
		k := r.read(late.String(), client.ReadOptions{})
		r.expectGap(k, wire.GapReplaced, 0, 15)
		r.expectRest(k, 0)

		r.Check(r.Admin(0).SetHistoryOrigin(r.Ctx, "q", status.HistoryOrigin{UID: late.UID, End: 10}))
		r.Restart(0)
		r.expectRest(r.read(early.String(), client.ReadOptions{}), 5)
		r.read(late.String(), client.ReadOptions{Name: "audit"}).Close()
		if got := r.details().Named[0]; got.Offset != 10 || got.Lag != 8 {
			r.T.Errorf("the reader is %+v", got)
		}
		k = r.read("first", client.ReadOptions{Name: "audit"})
		r.expectGap(k, wire.GapReplaced, 10, 15)
		r.expectRest(k, 10)
	})
}

func TestCursorOfAnotherClusterWithTheSameUID(t *testing.T) {
	withReaders(t, control.QueueSpec{Stream: true}, func(r *readersRig) {
		r.add(18)
		own := r.read("15", client.ReadOptions{}).Cursor()
		r.Check(r.Admin(0).SetHistoryOrigin(r.Ctx, "q", status.HistoryOrigin{UID: own.UID, End: 10}))
		r.expectRest(r.read(own.String(), client.ReadOptions{}), 15)
		for _, epoch := range []uint64{own.Epoch + 1, 9 * own.Epoch} {
			for _, offset := range []uint64{5, 10, 15, 30} {
				k := r.read(wire.Cursor{UID: own.UID, Offset: offset, Epoch: epoch}.String(), client.ReadOptions{})
				if offset > 10 {
					r.expectGap(k, wire.GapReplaced, 10, offset)
				}
				r.expectRest(k, min(offset, 10))
			}
		}
	})
}

func TestStartAtACutTimeGivesAGap(t *testing.T) {
	spec := control.QueueSpec{Stream: true, History: control.HistoryLimits{Age: control.Duration(30 * time.Second)}}
	withReaders(t, spec, func(r *readersRig) {
		for range 3 {
			r.add(5)
			time.Sleep(20 * time.Second)
		}
		for from, missedFrom := range map[string]uint64{"50s": 5, "1h": 0} {
			k := r.read(from, client.ReadOptions{Name: from})
			r.expectGap(k, wire.GapCut, missedFrom, 10)
			r.expectRest(k, 10)
			k.Close()
			r.expectRest(r.read(from, client.ReadOptions{Name: from}), 10) // the stored position wins
		}
		r.expectRest(r.read("35s", client.ReadOptions{}), 10)
	})
}

func TestRetentionWarnsBeforeItOvertakesReaders(t *testing.T) {
	spec := control.QueueSpec{Stream: true, History: control.HistoryLimits{Age: control.Duration(100 * time.Second)}}
	withReaders(t, spec, func(r *readersRig) {
		r.read("first", client.ReadOptions{Name: "audit"}).Close()
		unnamed := r.read("first", client.ReadOptions{Follow: true, Window: 1})
		r.add(10)
		published := time.Now()
		for _, want := range []struct {
			seconds, atRisk, overtaken int
			missed                     uint64
			notices                    string
		}{
			{seconds: 70},
			{seconds: 90, atRisk: 2, notices: status.ReasonReadersBehind},
			{seconds: 110, atRisk: 2, overtaken: 2, missed: 10 + 9, notices: status.ReasonReadersOvertaken},
		} {
			time.Sleep(time.Until(published.Add(time.Duration(want.seconds) * time.Second)))
			h, d := r.Live("q").History, r.details()
			if h.AtRisk != want.atRisk || h.Overtaken != want.overtaken || h.Missed != want.missed || h.SlowestLag != 10 {
				r.T.Errorf("the history is %+v, want %+v", h, want)
			}
			r.expectNotices(want.notices)
			for _, lag := range []float64{h.SlowestLagSeconds, *d.Named[0].LagSeconds, *d.Unnamed[0].LagSeconds} {
				if math.Abs(lag-float64(want.seconds)) > 2 || d.Unnamed[0].Lag != 9 {
					r.T.Errorf("after %d s, a lag is %v s, and the readers are %+v", want.seconds, lag, d)
				}
			}
		}
		r.expect(unnamed, 0, 1)
		r.expectGap(unnamed, wire.GapCut, 1, 10)
		r.expectGap(r.read("0", client.ReadOptions{}), wire.GapCut, 0, 10) // as the name's reader does over HTTP
		named := r.read("first", client.ReadOptions{Name: "audit"})
		r.expectGap(named, wire.GapCut, 0, 10)
		r.Check(named.Store(r.Ctx, named.Cursor()))
		if h := r.Live("q").History; h.Missed != 10+9 || h.AtRisk != 0 || h.SlowestLagSeconds != 0 {
			r.T.Errorf("after the readers are told, the history is %+v", h)
		}
		r.expectNotices(status.ReasonReadersOvertaken)
	})
}

func TestSizeLimitWarnsBeforeItOvertakesAReader(t *testing.T) {
	withReaders(t, control.QueueSpec{Stream: true, History: control.HistoryLimits{Bytes: 10_000}}, func(r *readersRig) {
		r.read("first", client.ReadOptions{Name: "audit"}).Close()
		for !r.details().Named[0].AtRisk && r.history().First == 0 {
			r.add(1)
		}
		if h := r.history(); h.First != 0 || h.Bytes < 8000 {
			r.T.Errorf("at the warning, the history is %+v", h)
		}
	})
}

func TestQueueThatAwaitsItsRestoreHasANotice(t *testing.T) {
	withReaders(t, control.QueueSpec{Stream: true, Restoring: true}, func(r *readersRig) {
		time.Sleep(5 * time.Second)
		rig.WantNotices(r.Cluster.Cluster, "q", status.ReasonRestoring, "if that was interrupted, run it again")
		r.MakeQueue("q", control.QueueSpec{Stream: true})
		time.Sleep(5 * time.Second)
		rig.WantNotices(r.Cluster.Cluster, "q", "", "")
	})
}
