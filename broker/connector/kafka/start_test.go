package kafka

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"weida/broker/connector/driver"
)

// store runs a source until the queue has the words, which come from one partition and are in flight together.
func (r *rig) store(s *source, words string) {
	r.t.Helper()
	list := r.expect(s, words)
	r.queue[list[0].Partition] = driver.Progress{Complete: list[0].Position - 1, Highest: list[len(list)-1].Position}
	must(r.t, s.Acknowledge(r.ctx, list))
}

func (r *rig) expireOffsets(group string) {
	r.t.Helper()
	_, err := kadm.NewClient(r.bare()).DeleteGroup(r.ctx, group)
	must(r.t, err)
}

// resetOffsets does what Kafka's tools do. It takes one offset for each partition.
func (r *rig) resetOffsets(offsets ...int64) {
	r.t.Helper()
	var list kadm.Offsets
	for i, o := range offsets {
		list.Add(kadm.Offset{
			Topic: testTopic, TopicID: r.TopicInfo(testTopic).TopicID, Partition: int32(i), At: o, LeaderEpoch: -1,
		})
	}
	must(r.t, kadm.NewClient(r.bare()).CommitAllOffsets(r.ctx, testGroup, list))
}

func (r *rig) wantStop(p policy, text string) {
	r.t.Helper()
	for range 2 { // a retry is no remedy
		_, err := r.openSource(p)
		if wantReason(r.t, err, driver.PositionLost); !strings.Contains(err.Error(), text) {
			r.t.Fatalf("%q lacks %q", err, text)
		}
	}
}

// expectAnyOrder receives the words, which are sorted.
func (r *rig) expectAnyOrder(s *source, words string) {
	r.t.Helper()
	var got []string
	for _, m := range r.receive(s, len(strings.Fields(words))) {
		got = append(got, string(m.Body))
	}
	if slices.Sort(got); strings.Join(got, " ") != words {
		r.t.Fatalf("received %q, want %q", got, words)
	}
}

func TestSourceWithoutOffsetsContinuesAtTheQueue(t *testing.T) {
	t.Parallel()
	r, end := newRig(t, 2, nil), policy{"startAt": "end"}
	r.produce(0, "old")
	r.ShufflePartitionLeaders()
	s := r.source(end)
	r.produce(0, "a b")
	r.store(s, "a b")
	must(t, s.Close())
	r.produce(0, "c")
	r.produce(1, "d")
	r.expireOffsets(testGroup)
	s = r.source(end)
	r.wantCommitted(1)
	r.expectAnyOrder(s, "a b c d") // the queue looks up those that were in flight together
}

// The queue has had no record, or cannot say how far it has a topic without an id.
func TestKnownTopicWithoutOffsetsSkipsNothing(t *testing.T) {
	t.Parallel()
	for _, versions := range []*kversion.Versions{kversion.Stable(), kversion.V2_7_0()} {
		r, end := newRig(t, 1, nil, kfake.MaxVersions(versions)), policy{"startAt": "end"}
		must(t, r.source(end).Close())
		r.known = true
		r.produce(0, "a b")
		r.expireOffsets(testGroup)
		s := r.source(end)
		r.expect(s, "a b")
		must(t, s.Close())
		r.expireOffsets(testGroup)
		must(t, r.DeleteRecords(testTopic, 0, 1))
		r.wantStop(end, "may lack")
		r.expect(r.source(policy{"group": "new"}), "b")
	}
}

func TestReplacedTopicIsReadFromItsBeginning(t *testing.T) {
	t.Parallel()
	r := newRig(t, 1, nil)
	r.produce(0, "removed a b")
	must(t, r.DeleteRecords(testTopic, 0, 1))
	r.replaced = true
	r.expect(r.source(policy{"startAt": "end"}), "a b")
}

func TestSourceWithoutOffsetsNoticesRemovedRecords(t *testing.T) {
	t.Parallel()
	r := newRig(t, 1, nil)
	r.produce(0, "a")
	s := r.source(nil)
	r.store(s, "a")
	must(t, s.Close())
	r.produce(0, "b c d")
	r.expireOffsets(testGroup)
	must(t, r.DeleteRecords(testTopic, 0, 1))
	must(t, r.source(nil).Close()) // the queue has the removed record
	r.expireOffsets(testGroup)
	must(t, r.DeleteRecords(testTopic, 0, 2))
	r.wantStop(nil, "removed")
	r.wantStop(policy{"group": "second", "startAt": "end"}, "removed")
	third := policy{"group": "third", "startAt": "begin"}
	s = r.source(third)
	r.store(s, "c d")
	must(t, s.Close())

	// The remedy applies once. The queue may lack c, which was in flight with d.
	r.expireOffsets("third")
	must(t, r.DeleteRecords(testTopic, 0, 3))
	r.wantStop(third, "may lack")
}

func TestSourceWithoutOffsetsNoticesTruncation(t *testing.T) {
	t.Parallel()
	r := newRig(t, 1, nil)
	r.produce(0, "a")
	r.ShufflePartitionLeaders()
	r.produce(0, "b c d")
	// The first leader had written three records.
	r.queue[topicID(r.TopicInfo(testTopic).TopicID).String()+"-0"] = driver.Progress{Complete: 2, Highest: 3}
	r.wantStop(nil, "truncated")
	r.resetOffsets(0)
	r.expect(r.source(nil), "a b c d")
}

func TestResetBeforeTheQueueStops(t *testing.T) {
	t.Parallel()
	r, end := newRig(t, 1, nil), policy{"startAt": "end"}
	r.produce(0, "old")
	s := r.source(end)
	r.produce(0, "a")
	r.store(s, "a")
	must(t, s.Close())
	r.produce(0, "b c")
	r.resetOffsets(0)
	r.wantStop(end, "create it again with policy.group "+testGroup)
	r.expect(r.source(policy{"group": "new"}), "b c")

	// A reset forwards holds, also if the queue has stored a record whose offset was not committed.
	r.resetOffsets(3)
	c := r.expect(r.source(end), "c")[0]
	r.queue[c.Partition] = driver.Progress{Complete: c.Position - 1, Highest: c.Position}
	r.expect(r.source(end), "c")

	clear(r.queue) // a connector that is created again
	r.resetOffsets(0)
	r.expect(r.source(end), "old a b c")
}

// A reset to the earliest offsets also moves back the partitions that have lost nothing.
func TestResetAfterRemovedRecords(t *testing.T) {
	t.Parallel()
	for _, restart := range []bool{false, true} {
		r := newRig(t, 2, nil)
		s := r.source(nil)
		r.produce(0, "a")
		r.store(s, "a")
		if r.produce(1, "b"); restart { // only the queue then shows that the reset is a remedy
			r.store(s, "b")
		}
		must(t, s.Close())
		r.produce(0, "c")
		r.produce(1, "removed d")
		must(t, r.DeleteRecords(testTopic, 1, 2))
		if !restart {
			r.wantStop(nil, "removed")
		}
		r.resetOffsets(0, 2)
		r.expectAnyOrder(r.source(nil), "c d")
	}
}

// Each question opens a producer in the queue.
func TestSourceWithOffsetsDoesNotAskTheQueue(t *testing.T) {
	t.Parallel()
	r, errAsked := newRig(t, 1, nil), errors.New("asked")
	must(t, r.source(nil).Close())
	r.options.Stored = func(context.Context, string) (driver.Progress, error) { return driver.Progress{}, errAsked }
	must(t, r.source(nil).Close())
	if _, err := r.openSource(policy{"group": "new"}); !errors.Is(err, errAsked) {
		t.Fatalf("got %v", err)
	}
}

func TestQuestionsContinueInTheNextAttempt(t *testing.T) {
	t.Parallel()
	r, asked := newRig(t, 3, nil), 0
	r.options.Stored = func(context.Context, string) (driver.Progress, error) {
		if asked++; asked%3 == 0 { // an attempt has time for two
			return driver.Progress{}, context.DeadlineExceeded
		}
		return driver.Progress{}, nil
	}
	remote := r.remote(true, nil)
	if _, err := remote.OpenSource(r.ctx, r.options); err == nil {
		t.Fatal("the first attempt had all answers")
	}
	s, err := remote.OpenSource(r.ctx, r.options)
	must(t, err)
	must(t, s.Close())
}

// Kafka answers so after an election, for as long as too few replicas are in sync.
func TestSourceStartsWhileTheLeaderWithholdsTheEnd(t *testing.T) {
	t.Parallel()
	r := newRig(t, 1, nil)
	r.produce(0, "a")
	s := r.source(nil)
	r.store(s, "a")
	must(t, s.Close())
	r.produce(0, "b")
	r.ShufflePartitionLeaders()
	r.ControlKey(kmsg.ListOffsets.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
		r.KeepControl()
		resp := req.ResponseKind().(*kmsg.ListOffsetsResponse)
		resp.Topics = []kmsg.ListOffsetsResponseTopic{{
			Topic:      testTopic,
			Partitions: []kmsg.ListOffsetsResponseTopicPartition{{ErrorCode: kerr.OffsetNotAvailable.Code, Offset: -1}},
		}}
		return resp, nil, req.(*kmsg.ListOffsetsRequest).Topics[0].Partitions[0].Timestamp == logEnd.timestamp
	})
	r.expect(r.source(nil), "b")
	clear(r.queue) // other connectors
	r.expect(r.source(policy{"group": "begin"}), "a b")
	_, err := r.openSource(policy{"group": "end", "startAt": "end"})
	if wantReason(t, err, driver.Refused); !strings.Contains(err.Error(), configMinInSync) {
		t.Fatalf("the error has no remedy: %v", err)
	}
}

// Kafka's tools commit no epoch. The source reads nothing after the reset, and the log is truncated and grows again.
func TestTruncationAfterResetIsPositionLost(t *testing.T) {
	t.Parallel()
	r := newRig(t, 1, nil)
	r.produce(0, "a b")
	r.resetOffsets(2)
	must(t, r.source(nil).Close())
	r.ShufflePartitionLeaders()
	r.produce(0, "c")
	r.truncateEpochs(1)
	r.wantStop(nil, "truncated")
}
