package kafka

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"weida/broker/connector/driver"
	"weida/broker/wire"
)

func (r *rig) wantCommitted(want int64) {
	r.t.Helper()
	offsets, err := kadm.NewClient(r.bare()).FetchOffsets(r.ctx, testGroup)
	must(r.t, err)
	if o, ok := offsets.Lookup(testTopic, 0); !ok || o.At != want {
		r.t.Fatalf("the group has %+v, want offset %d", offsets, want)
	}
}

func TestSourceCommitsOnlyAcknowledged(t *testing.T) {
	t.Parallel()
	r := newRig(t, 1, nil)
	r.produce(0, "a b c d")
	s := r.source(nil)
	first := r.expect(s, "a b c d")
	must(t, s.Reject(r.ctx, first[2], nil))
	_, err := s.Probe(r.ctx)
	must(t, err)
	r.wantCommitted(0)
	must(t, s.Acknowledge(r.ctx, first[:2]))
	r.wantCommitted(3)
	must(t, s.Close())
	again := r.expect(r.source(nil), "d")[0]
	if again.Partition != first[3].Partition || again.Position != 4 || first[3].Position != 4 {
		t.Fatalf("the record was %+v, and is now %+v", first[3], again)
	}
}

func TestSourceGroupsByKey(t *testing.T) {
	t.Parallel()
	r, long := newRig(t, 1, nil), strings.Repeat("k", 256)
	for _, key := range []string{"acme", "", long} {
		must(t, r.bare().ProduceSync(r.ctx, kgo.KeyStringRecord(key, "job")).FirstErr())
	}
	got := r.expect(r.source(policy{"messageGroup": "key"}), "job job job")
	for i, want := range []string{"acme", "", fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(long)))} {
		if group := got[i].Headers.Get(wire.HeaderGroup); group != want {
			t.Errorf("record %d has the group %q, want %q", i, group, want)
		}
	}
}

func TestSourceRenewsItsOffsets(t *testing.T) {
	t.Parallel()
	r := newRig(t, 1, nil)
	r.produce(0, "a")
	s := r.source(policy{"startAt": "end"})
	_, err := kadm.NewClient(r.bare()).DeleteGroup(r.ctx, testGroup)
	must(t, err)
	s.renewed = time.Time{}
	_, err = s.Probe(r.ctx)
	must(t, err)
	r.wantCommitted(1)
}

func TestStartAtEndAppliesOnce(t *testing.T) {
	t.Parallel()
	r, end := newRig(t, 1, nil), policy{"startAt": "end"}
	r.produce(0, "old")
	must(t, r.source(end).Close())
	r.produce(0, "new")
	s := r.source(end)
	must(t, s.Acknowledge(r.ctx, r.expect(s, "new")))

	addPartition := func(partition int32, words string) {
		_, err := kadm.NewClient(r.bare()).CreatePartitions(r.ctx, 1, testTopic)
		must(t, err)
		r.produce(partition, words)
	}
	addPartition(1, "while open")
	must(t, s.Acknowledge(r.ctx, r.expect(s, "while open")))
	must(t, s.Close())
	addPartition(2, "while closed")
	r.expect(r.source(end), "while closed")
}

func TestSourceReadsCommittedAndPassesMarkers(t *testing.T) {
	t.Parallel()
	r := newRig(t, 1, nil)
	c := r.bare(kgo.TransactionalID("writer"))
	for _, word := range []string{"aborted", "committed"} {
		must(t, c.BeginTransaction())
		must(t, c.ProduceSync(r.ctx, kgo.StringRecord(word)).FirstErr())
		must(t, c.EndTransaction(r.ctx, word == "committed"))
	}
	s := r.source(nil)
	must(t, s.Acknowledge(r.ctx, r.expect(s, "committed")))
	r.wantCommitted(4)
	must(t, s.Close())
	must(t, r.DeleteRecords(testTopic, 0, 4))
	r.produce(0, "next")
	r.expect(r.source(nil), "next")
}

func TestRemovedRecordsArePositionLost(t *testing.T) {
	t.Parallel()
	r := newRig(t, 1, nil)
	must(t, r.source(nil).Close())
	r.produce(0, "a b c")
	// The open source gets no answer until the records are gone.
	held := r.Fault(kfake.Fault{
		Keys: []kmsg.Key{kmsg.Fetch}, Topic: testTopic, Err: kerr.NotLeaderForPartition, Count: -1,
	})
	s := r.source(nil)
	must(t, r.DeleteRecords(testTopic, 0, 2))
	held.Remove()
	_, err := s.Receive(r.ctx)
	wantReason(t, err, driver.PositionLost)
	_, err = r.openSource(nil)
	wantReason(t, err, driver.PositionLost)
	r.expect(r.source(policy{"group": "new"}), "c")
}

// kfake cannot truncate a log, so the group gets the offsets that a source would have had before a truncation.
func TestTruncatedLogIsPositionLost(t *testing.T) {
	t.Parallel()
	r := newRig(t, 1, nil)
	r.produce(0, "a b")
	r.ShufflePartitionLeaders()
	r.produce(0, "c d")
	s := r.source(nil)
	list := r.expect(s, "a b c d")
	if list[2].Partition != list[1].Partition || list[2].Position <= list[1].Position+1000 {
		t.Fatalf("%+v would be a repeat if the earlier leader had written more after %+v", list[2], list[1])
	}
	for _, o := range []kgo.EpochOffset{{Epoch: 0, Offset: 3}, {Epoch: -1, Offset: 5}} {
		must(t, s.commit(r.ctx, map[int32]kgo.EpochOffset{0: o}))
		_, err := r.openSource(nil)
		wantReason(t, err, driver.PositionLost)
	}
	must(t, s.commit(r.ctx, map[int32]kgo.EpochOffset{0: {Epoch: 0, Offset: 2}}))
	r.expect(r.source(nil), "c d")
}

// truncateEpochs makes the leader say that every epoch ends at an offset.
func (r *rig) truncateEpochs(end int64) {
	r.ControlKey(kmsg.OffsetForLeaderEpoch.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
		r.KeepControl()
		resp := req.ResponseKind().(*kmsg.OffsetForLeaderEpochResponse)
		resp.Topics = []kmsg.OffsetForLeaderEpochResponseTopic{{
			Topic: testTopic, Partitions: []kmsg.OffsetForLeaderEpochResponseTopicPartition{{EndOffset: end}},
		}}
		return resp, nil, true
	})
}

func TestTruncationWhileReadingIsPositionLost(t *testing.T) {
	t.Parallel()
	r := newRig(t, 1, nil)
	r.produce(0, "a b")
	s := r.source(nil)
	r.expect(s, "a b")
	r.truncateEpochs(1)
	r.ShufflePartitionLeaders()
	_, err := s.Receive(r.ctx)
	wantReason(t, err, driver.PositionLost)
}

func TestRecreatedTopicHasOtherPartitions(t *testing.T) {
	t.Parallel()
	r := newRig(t, 1, nil)
	r.produce(0, "old")
	s := r.source(nil)
	old := r.expect(s, "old")
	must(t, s.Acknowledge(r.ctx, old))
	must(t, r.DeleteTopic(testTopic))
	_, err := s.Receive(r.ctx)
	wantReason(t, err, driver.NotFound)
	must(t, r.CreateTopic(testTopic, 1, nil))
	_, err = s.Probe(r.ctx)
	wantReason(t, err, driver.PositionLost)
	r.produce(0, "first second")
	if got := r.expect(r.source(nil), "first second"); got[0].Partition == old[0].Partition {
		t.Fatalf("both topics have the partition %s", old[0].Partition)
	}
}

func TestSourceWithoutTopicIDNamesDuplicates(t *testing.T) {
	t.Parallel()
	r := newRig(t, 1, nil, kfake.MaxVersions(kversion.V2_7_0()))
	r.produce(0, "a")
	s := r.source(nil)
	list := r.expect(s, "a")
	if g := s.Guarantee(); list[0].Partition != "" || strings.Join(g.Losses, ",") != driver.LossDuplicates {
		t.Fatalf("got %+v with %+v", list[0], g)
	}
	must(t, s.Acknowledge(r.ctx, list))
	r.wantCommitted(1)
}

func TestSourceMarksOversizedHeadersUnfit(t *testing.T) {
	t.Parallel()
	r := newRig(t, 1, nil)
	must(t, r.bare().ProduceSync(r.ctx, kgo.KeyStringRecord(strings.Repeat("k", 273<<10), "a")).FirstErr())
	r.produce(0, "b")
	if list := r.expect(r.source(nil), "a b"); list[0].Unfit == nil || list[1].Unfit != nil {
		t.Fatalf("unfit: %v and %v", list[0].Unfit, list[1].Unfit)
	}
}

// Queues store these values.
func TestPositionsAreStable(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		epoch    int32
		offset   int64
		name     string
		position uint64
	}{
		{0, 0, "p", 1},
		{7, 41, "p", 70_000_000_000_042},
		{-1, 5, "p-old", 6},
		{epochSpan - 1, offsetSpan - 1, "p", 1e18},
		{epochSpan, 5, "p-1-0", 6},
		{0, offsetSpan, "p-0-1", 1},
	} {
		name, position := identify(&partition{name: "p"}, &kgo.Record{LeaderEpoch: c.epoch, Offset: c.offset})
		if name != c.name || position != c.position {
			t.Errorf("%+v: got %s, %d", c, name, position)
		}
	}
}

// removeLeader leaves a partition without a leader, until the function that it returns is called.
func (r *rig) removeLeader(partition int32) (restore func()) {
	r.t.Helper()
	metadata, err := kmsg.NewPtrMetadataRequest().RequestWith(r.ctx, r.bare())
	must(r.t, err)
	for i := range metadata.Topics[0].Partitions {
		if p := &metadata.Topics[0].Partitions[i]; p.Partition == partition {
			p.Leader, p.ErrorCode = -1, kerr.LeaderNotAvailable.Code
		}
	}
	var restored atomic.Bool
	r.ControlKey(kmsg.Metadata.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) {
		r.KeepControl()
		return metadata, nil, !restored.Load()
	})
	refusal := r.Fault(kfake.Fault{
		Keys:  []kmsg.Key{kmsg.Fetch, kmsg.ListOffsets, kmsg.OffsetForLeaderEpoch},
		Topic: testTopic, Partitions: []int32{partition}, Err: kerr.NotLeaderForPartition, Count: -1,
	})
	return func() { restored.Store(true); refusal.Remove() }
}

func TestOtherPartitionsContinueWithoutALeader(t *testing.T) {
	t.Parallel()
	r := newRig(t, 2, nil)
	s := r.source(nil)
	r.produce(1, "a")
	r.store(s, "a")
	wantNamed := func(want bool) {
		t.Helper()
		g, err := s.Probe(r.ctx)
		if must(t, err); strings.Contains(g.Basis, "partition 1 has no leader") != want {
			t.Fatalf("the basis is %q", g.Basis)
		}
	}
	restore := r.removeLeader(1)
	wantNamed(true)
	r.produce(0, "b")
	r.store(s, "b")
	must(t, s.Close())

	s = r.source(nil)
	r.produce(0, "c")
	r.store(s, "c")
	restore()
	wantNamed(false)
	r.produce(1, "d")
	r.expect(s, "d")
}

func TestRemovedRecordsAreNoticedWhenTheLeaderIsBack(t *testing.T) {
	t.Parallel()
	r := newRig(t, 2, nil)
	must(t, r.source(nil).Close())
	r.produce(1, "a b")
	must(t, r.DeleteRecords(testTopic, 1, 1))
	restore := r.removeLeader(1)
	s := r.source(nil)
	restore()
	_, err := s.Receive(r.ctx)
	wantReason(t, err, driver.PositionLost)
}

func TestSourceWithoutAnyLeaderStops(t *testing.T) {
	t.Parallel()
	r := newRig(t, 1, nil)
	s := r.source(nil)
	r.removeLeader(0)
	_, err := s.Probe(r.ctx)
	wantReason(t, err, driver.Unreachable)
}
