//go:build full

package history_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"testing"
	"time"

	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/relay"
	"weida/fuzz/testbed/virtual"
)

// readersRig is a cluster whose queue q has history. The message at offset n has the body recordBody(n).
type readersRig struct {
	*rig.Cluster
	c   *client.Client
	end uint64
}

func withReaders(t *testing.T, spec control.QueueSpec, test func(*readersRig), options ...inprocess.Option) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		options = append(options, inprocess.AdminRole, inprocess.AdminPort, rig.SmallSegments)
		r := rig.NewCluster(t, max(spec.Replicas, 1), options...)
		r.MakeQueue("q", spec)
		test(&readersRig{Cluster: r, c: r.Client()})
	})
}

var replicatedStream = control.QueueSpec{Replicas: 3, Stream: true}

// recordBody is half random. A few of the first bodies are empty, medium or large.
func recordBody(n uint64) []byte {
	size, special := map[uint64]int{20: 0, 21: wire.InlineMax, 22: 200_000, 23: 2_500_000}[n]
	if !special {
		size = 40 + int(n%7)*150
	}
	b := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{byte(n)}).Read(b[:size/2])
	copy(b, fmt.Sprintf("<record %d>", n))
	return b
}

// add publishes n messages.
func (r *readersRig) add(n int) {
	r.T.Helper()
	p := r.Producer(r.c, "q", client.ProducerOptions{ID: "p", Want: wire.Stored(wire.Written)})
	for range n {
		body, offset := recordBody(r.end), r.end
		m := client.Message{Body: bytes.NewReader(body), Length: int64(len(body)), Priority: uint8(offset % 2)}
		r.Check(p.Send(r.Ctx, m, func(res client.Result) {
			if res.Outcome != client.OK || res.Offset != offset {
				r.T.Errorf("message %d: %+v", offset, res)
			}
		}))
		r.end++
	}
	r.Check(p.Close(r.Ctx))
	time.Sleep(10 * time.Millisecond) // for the flush of a single replica
}

func (r *readersRig) read(from string, o client.ReadOptions) *client.Reader {
	r.T.Helper()
	var err error
	o.From, err = client.ParseStart(from)
	r.Check(err)
	k, err := r.c.Read(r.Ctx, "q", o)
	r.Check(err)
	r.T.Cleanup(k.Close)
	return k
}

func (r *readersRig) expect(k *client.Reader, from, end uint64) {
	r.T.Helper()
	for n := from; n < end; n++ {
		m, err := k.Next(r.Ctx)
		r.Check(err)
		body, err := m.Bytes()
		if err != nil || m.Offset != n || !bytes.Equal(body, recordBody(n)) || len(m.Headers) != int(n%2) {
			r.T.Fatalf("want offset %d, got %d with %v and %.20q: %v", n, m.Offset, m.Headers, body, err)
		}
	}
}

// expectRest expects the messages from an offset on, and then the end.
func (r *readersRig) expectRest(k *client.Reader, from uint64) {
	r.T.Helper()
	r.expect(k, from, r.end)
	if _, err := k.Next(r.Ctx); !errors.Is(err, io.EOF) {
		r.T.Fatalf("after the last message: %v", err)
	}
}

func (r *readersRig) expectGap(k *client.Reader, reason wire.GapReason, from, end uint64) {
	r.T.Helper()
	m, err := k.Next(r.Ctx)
	if gap, ok := errors.AsType[*wire.Gap](err); !ok || gap.Reason != reason || gap.From != from || gap.End != end {
		r.T.Fatalf("want the offsets from %d to %d %v, got a message (%v) or %v", from, end, reason, m != nil, err)
	}
}

func (r *readersRig) expectCode(err error, code wire.Code) {
	r.T.Helper()
	if e, ok := errors.AsType[*wire.Error](err); !ok || e.Code != code {
		r.T.Fatalf("got %v, want %v", err, code)
	}
}

func (r *readersRig) history() client.History {
	r.T.Helper()
	h, err := r.c.History(r.Ctx, "q", "")
	r.Check(err)
	return h
}

func (r *readersRig) cut(before uint64) {
	r.T.Helper()
	_, err := r.c.CutHistory(r.Ctx, "q", wire.Cursor{Offset: before})
	r.Check(err)
}

func TestHistoryOutlastsWorkersAndRestarts(t *testing.T) {
	spec := control.QueueSpec{Compression: control.CompressionS2, History: control.HistoryLimits{Bytes: 4 << 20}}
	withReaders(t, spec, func(r *readersRig) {
		r.add(600)
		r.Consume(r.c, "q", 100)
		_, err := r.c.Purge(r.Ctx, "q")
		r.Check(err)
		time.Sleep(20 * time.Second) // for a snapshot and a compaction
		r.Restart(0)
		r.expectRest(r.read("first", client.ReadOptions{Window: 1}), 0)

		r.add(5)
		k := r.read("next", client.ReadOptions{Follow: true})
		r.Change(control.Mutation{
			Verb: control.Apply, Kind: control.KindQueue, Name: "q", Queue: new(control.QueueSpec), CutHistory: true,
		})
		_, err = k.Next(r.Ctx)
		r.expectCode(err, wire.NoHistory)
		time.Sleep(20 * time.Second)
		if got := r.Consume(r.c, "q", 5); got[0] != string(recordBody(601)) {
			r.T.Errorf("the backlog begins with %.20q", got[0])
		}
	})
}

func TestReaderStartsAtAnOffsetOrATime(t *testing.T) {
	spec := control.QueueSpec{Stream: true, History: control.HistoryLimits{Age: control.Duration(320 * time.Second)}}
	withReaders(t, spec, func(r *readersRig) {
		for _, from := range []string{"first", "last", "next", "0", "1h"} {
			r.expectRest(r.read(from, client.ReadOptions{}), 0)
		}
		starts := map[string]uint64{"first": 0, "last": 179, "next": 180, "77": 77, "180": 180, "1h": 0, "3s": 150}
		for range 6 { // some of the times lie between two blocks
			time.Sleep(time.Second)
			starts[time.Now().Format(time.RFC3339Nano)] = r.end
			time.Sleep(2 * time.Second)
			r.add(30)
		}
		starts[time.Now().Add(time.Minute).Format(time.RFC3339)] = r.end
		future := wire.Start{Kind: wire.StartTime, Value: uint64(time.Now().Add(time.Hour).UnixMilli())}
		_, refused := r.c.Read(r.Ctx, "q", client.ReadOptions{From: future})
		r.expectCode(refused, wire.OutOfRange)
		r.Restart(0)
		for from, want := range starts {
			if got := r.read(from, client.ReadOptions{Window: 1}).Start(); got.At.Offset != want || got.Truncated {
				r.T.Errorf("from %s: %+v, want offset %d", from, got, want)
			}
		}
		r.cut(70)
		if got := r.read("1h", client.ReadOptions{}).Start(); got.At.Offset != 70 || !got.Truncated {
			r.T.Errorf("from a time that was cut: %+v", got)
		}
		r.expectRest(r.read("5", client.ReadOptions{Clamp: true}), 70)
		r.expectRest(r.read("999", client.ReadOptions{Clamp: true}), r.end)
		r.expectGap(r.read("5", client.ReadOptions{}), wire.GapCut, 5, 70)
		uid := r.history().UID
		for from, code := range map[wire.Start]wire.Code{
			{Kind: wire.StartOffset, Value: 181}:                        wire.OutOfRange,
			{Kind: wire.StartOffset, Value: 1 << 63}:                    wire.OutOfRange,
			{Kind: wire.StartCursor, Cursor: wire.Cursor{UID: uid + 1}}: wire.OutOfRange,
			{Kind: wire.StartOffset, Cursor: wire.Cursor{UID: uid - 1}}: wire.QueueDeleted,
		} {
			_, err := r.c.Read(r.Ctx, "q", client.ReadOptions{From: from})
			r.expectCode(err, code)
		}
	})
}

func TestOvertakenReaderIsTold(t *testing.T) {
	withReaders(t, control.QueueSpec{Stream: true, History: control.HistoryLimits{Bytes: 20_000}}, func(r *readersRig) {
		k := r.read("first", client.ReadOptions{Follow: true, Window: 1})
		r.add(1)
		r.add(200)
		r.expect(k, 0, 1)
		first := r.history().First
		r.expectGap(k, wire.GapCut, 1, first)
		r.expect(k, first, r.end)
		if h := r.history(); h.Missed != first-1 || h.Connected != 1 || h.Bytes < 20_000 || h.Bytes > 22_000 {
			r.T.Errorf("the history is %+v", h)
		}
	})
}

// The nodes restart before the first message of one reader, and in the middle of a large one of the others.
func TestReadersGoOnThroughARollingRestart(t *testing.T) {
	withReaders(t, replicatedStream, func(r *readersRig) {
		r.add(30)
		fixed := r.read("24", client.ReadOptions{Window: 1})
		next := r.read("next", client.ReadOptions{Follow: true, Window: 1})
		readers := map[*client.Reader]*client.Record{}
		for _, single := range []bool{true, false} {
			o := r.ClientOptions((r.Leads("q")+1)%3, 0, 1, 2)
			o.Single = single
			r.c = r.Dial(o)
			k := r.read("23", client.ReadOptions{Follow: true, Window: 200_000, Name: fmt.Sprint(single)})
			m, err := k.Next(r.Ctx)
			r.Check(err)
			readers[k] = m
		}
		for i := range 4 {
			r.Restart(r.Leads("q"))
			r.add(10)
			for _, m := range readers {
				got := make([]byte, 625_000)
				if _, err := io.ReadFull(m, got); err != nil || !bytes.Equal(got, recordBody(23)[i*len(got):][:len(got)]) {
					r.T.Fatalf("part %d of the large body differs: %v", i, err)
				}
			}
		}
		for k := range readers {
			r.expect(k, 24, r.end)
		}
		r.expect(next, 30, r.end)
		r.end = 30
		r.expectRest(fixed, 24)
	})
}

// The reader's node still answers it, and has not been asked to write since it was cut off.
func TestWaitingReaderLeavesALeaderThatIsCutOff(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := inprocess.Relay(inprocess.New(t, 3))
		c.StartAll()
		c.MakeQueue("q", replicatedStream)
		leader := c.Leader("q")
		r := &readersRig{Cluster: &rig.Cluster{Cluster: c.Cluster}, c: c.Dial(c.OptionsFrom(leader))}
		k := r.read("next", client.ReadOptions{Follow: true})
		time.Sleep(10 * time.Second)
		c.Network.Set(relay.Faults{Cut: relay.Isolate(leader, true)})
		time.Sleep(10 * time.Second)
		r.c = c.Dial(c.OptionsFrom(leader + 1))
		r.add(3)
		r.expect(k, 0, 3)
	})
}

func TestNamedReaderHasOneHolder(t *testing.T) {
	withReaders(t, replicatedStream, func(r *readersRig) {
		r.add(10)
		named := client.ReadOptions{Name: "audit", Follow: true}
		first := r.read("2", named)
		r.expect(first, 2, 5)
		r.Check(first.Store(r.Ctx, first.Cursor()))
		second := r.read("first", named)
		r.Restart(r.Leads("q"))
		r.add(2)
		r.expect(first, 5, 12)
		waiting, cancel := context.WithTimeout(r.Ctx, 10*time.Second)
		defer cancel()
		if _, err := second.Next(waiting); !errors.Is(err, context.DeadlineExceeded) || !second.Start().Waits {
			r.T.Fatalf("the second reader does not wait: %v", err)
		}
		remove := wire.ChangeReader{Queue: "q", Name: "audit", Action: wire.ReaderDelete}
		r.expectCode(r.c.ChangeReader(r.Ctx, remove), wire.ReaderConflict)
		first.Close()
		r.expect(second, 5, 12)
		r.expectCode(first.Store(r.Ctx, first.Cursor()), wire.ReaderConflict)
		if got := r.history().Readers; len(got) != 1 || got[0].Cursor.Offset != 5 || !got[0].Held {
			r.T.Fatalf("the readers are %+v", got)
		}
		second.Close()
		third := r.read("1", client.ReadOptions{Name: "audit", Reset: true})
		r.expectRest(third, 1)
		third.Close()
		if r.Check(r.c.ChangeReader(r.Ctx, remove)); len(r.history().Readers) != 0 {
			r.T.Error("the reader is not deleted")
		}
	})
}

// The directory goes back to before the reader's position, as a power cut does to a written queue.
func TestCursorBeyondALostEnd(t *testing.T) { cursorBeyondALostEnd(t, 0) }

// The messages that the reader has got, and those that replace them, have the same term.
func TestCursorOfATermThatIsUsedAgain(t *testing.T) { cursorBeyondALostEnd(t, 1) }

func cursorBeyondALostEnd(t *testing.T, restarts int) {
	withReaders(t, control.QueueSpec{Stream: true}, func(r *readersRig) {
		r.add(3)
		earlier := r.T.TempDir() + "/data"
		rig.CopyDir(r.T, r.Configs[0].Dir, earlier)
		for range restarts {
			r.Restart(0)
		}
		r.add(2)
		cursor := r.read("next", client.ReadOptions{}).Cursor().String()
		r.Stop(0)
		r.Configs[0].Dir, r.end = earlier, 3
		r.Start(0)
		for _, more := range []int{0, 4} {
			r.add(more)
			k := r.read(cursor, client.ReadOptions{})
			r.expectGap(k, wire.GapReplaced, 3, 5)
			r.expectRest(k, 3)
		}
	})
}

func TestReaderMeetsDamage(t *testing.T) {
	for _, replicas := range []int{1, 3} {
		t.Run(fmt.Sprint(replicas), func(t *testing.T) {
			withReaders(t, control.QueueSpec{Replicas: replicas, Stream: true}, func(r *readersRig) {
				r.add(2000)
				time.Sleep(3 * time.Second)
				leader := r.AwaitLive("q", "q has a leader", func(status.Live) bool { return true })
				r.Flip(leader, "<record 7>")
				r.Flip(leader, string(recordBody(23)[1_200_000:][:20]))
				k := r.read("first", client.ReadOptions{})
				if replicas > 1 {
					r.expectRest(k, 0)
					return
				}
				r.expect(k, 0, 7)
				r.expectGap(k, wire.GapLost, 7, 8)
				r.expect(k, 8, 23)
				m, err := k.Next(r.Ctx)
				r.Check(err)
				if _, err := m.Bytes(); !errors.Is(err, client.ErrRecordBroken) {
					r.T.Fatalf("the damaged body ends with %v", err)
				}
				r.expectGap(k, wire.GapLost, 23, 24)
				r.expectRest(k, 24)
			})
		})
	}
}

func TestHistoryMovesAndIsRecovered(t *testing.T) {
	spec := replicatedStream
	spec.History.Bytes = 4 << 20
	withReaders(t, spec, func(r *readersRig) {
		r.add(600)
		r.cut(10)
		r.Check(r.c.ChangeReader(r.Ctx, wire.ChangeReader{Queue: "q", Name: "audit", Cursor: wire.Cursor{Offset: 15}}))
		for _, nodes := range [][]string{{"n2"}, {"n1", "n2", "n3"}} {
			spec.Replicas, spec.Placement.Nodes = len(nodes), nodes
			r.MakeQueue("q", spec)
		}
		r.StopAll()
		_, err := rig.RecoverAlone(r.Configs[0])
		r.Check(err)
		r.Start(0)
		r.c = r.Client(0)
		r.expectRest(r.read("first", client.ReadOptions{Name: "audit"}), 15)
	})
}

func TestHistoryIsReadAndCutOnFullDisks(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		d, spec := rig.NewDisks(t), replicatedStream
		spec.History.Age = control.Duration(20 * time.Second)
		d.MakeQueue("q", spec)
		r := &readersRig{Cluster: d.Cluster, c: d.Client()}
		r.add(10)
		d.Full(0, 1, 2)
		r.expectRest(r.read("first", client.ReadOptions{}), 0)
		time.Sleep(20 * time.Second)
		if h := r.history(); h.First != 10 || h.Bytes != 0 {
			t.Errorf("the history is %+v", h)
		}
	})
}

func TestStreamTakesDeadLettersAndNoWorkers(t *testing.T) {
	withReaders(t, control.QueueSpec{Stream: true}, func(r *readersRig) {
		_, err := r.c.Consumer(r.Ctx, "q", client.ConsumerOptions{})
		r.expectCode(err, wire.IsStream)
		_, err = r.c.Purge(r.Ctx, "q")
		r.expectCode(err, wire.IsStream)
		r.MakeQueue("jobs", control.QueueSpec{Delivery: control.DeliveryPolicy{DeadLetterQueue: "q"}})
		_, err = r.c.Read(r.Ctx, "jobs", client.ReadOptions{})
		r.expectCode(err, wire.NoHistory)
		for range 2 {
			_, err = r.c.PublishMessage(r.Ctx, "q", client.Message{Group: "g", Delay: time.Hour, IdempotencyKey: "k"})
			r.Check(err)
		}
		_, err = r.c.PublishMessage(r.Ctx, "jobs", client.Message{TTL: time.Second})
		r.Check(err)
		k := r.read("first", client.ReadOptions{Follow: true})
		for _, origin := range []string{"", "jobs"} {
			if m, err := k.Next(r.Ctx); err != nil || m.Headers.Get(wire.HeaderOriginQueue) != origin {
				r.T.Fatalf("got %+v, %v; want the origin %q", m, err, origin)
			}
		}
		r.Change(control.Mutation{Verb: control.Delete, Kind: control.KindQueue, Name: "q"})
		_, err = k.Next(r.Ctx)
		r.expectCode(err, wire.QueueDeleted)
	})
}

// An earlier release's backup begins with this request, and must not take the stream for empty.
func TestStreamHasNoInventory(t *testing.T) {
	withReaders(t, control.QueueSpec{Stream: true}, func(r *readersRig) {
		_, err := r.c.Inventory(r.Ctx, "q", client.InventoryOptions{UID: r.history().UID})
		r.expectCode(err, wire.IsStream)
	})
}

func TestHistoryThatBeginsLateIsTruncated(t *testing.T) {
	withReaders(t, control.QueueSpec{}, func(r *readersRig) {
		r.add(2)
		r.MakeQueue("q", control.QueueSpec{History: control.HistoryLimits{Bytes: 1 << 20}})
		time.Sleep(time.Minute)
		r.add(2)
		for from, want := range map[string]bool{"1h": true, "30s": false} {
			if got := r.read(from, client.ReadOptions{}).Start(); got.At.Offset != 2 || got.Truncated != want {
				r.T.Errorf("from %s: %+v", from, got)
			}
		}
	})
}

func TestPositionBeyondTheEndIsNotSet(t *testing.T) {
	withReaders(t, control.QueueSpec{Stream: true}, func(r *readersRig) {
		r.add(2)
		cursor := r.read("next", client.ReadOptions{}).Cursor()
		cursor.Offset++
		r.expectCode(r.c.ChangeReader(r.Ctx, wire.ChangeReader{Queue: "q", Name: "a", Cursor: cursor}), wire.OutOfRange)
	})
}

func TestOnlyALiveWaiterResetsAName(t *testing.T) {
	withReaders(t, control.QueueSpec{Stream: true}, func(r *readersRig) {
		r.add(3)
		reset := client.ReadOptions{Name: "audit", Reset: true}
		first, second := r.read("0", reset), r.read("1", reset)
		first.Close()
		r.expectRest(second, 1)

		r.SetClient("mute", "mute", &control.ClientSpec{Consume: []string{"q"}})
		mute, err := r.Entrances(0, "mute")[0].Open()
		r.Check(err)
		_, err = mute.Write(wire.Append(nil, &wire.OpenReader{Queue: "q", Name: "audit", Token: 1, Reset: true}))
		r.Check(err)
		time.Sleep(time.Second)
		second.Close()
		time.Sleep(time.Second)
		mute.CancelWrite(0)
		r.expectRest(r.read("0", client.ReadOptions{Name: "audit"}), 1)
	})
}
