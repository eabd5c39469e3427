//go:build system

package interop

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"weida/broker/connector/driver"
	"weida/broker/control"
	"weida/fuzz/testbed/tier"
)

func onKfake(t *testing.T, scenario func(*testing.T, kafkaCluster)) {
	t.Parallel()
	scenario(t, newKafka(t))
}

func TestKafkaSourceAfterRemovedRecords(t *testing.T) {
	tier.System(t)
	onKfake(t, sourceAfterRemovedRecords)
}

func TestKafkaSourceContinuesAtTheQueue(t *testing.T) {
	tier.System(t)
	onKfake(t, sourceContinuesAtTheQueue)
}

func TestKafkaSourceAfterRetention(t *testing.T) {
	tier.System(t)
	onKfake(t, sourceAfterRetention)
}

func TestKafkaSourceReadsCommitted(t *testing.T) {
	tier.System(t)
	onKfake(t, sourceReadsCommitted)
}

func TestKafkaSourceReadsNewPartitions(t *testing.T) {
	tier.System(t)
	onKfake(t, sourceReadsNewPartitions)
}

func TestKafkaSourceOfRecreatedTopic(t *testing.T) {
	tier.System(t)
	onKfake(t, sourceOfRecreatedTopic)
}

func TestKafkaFullSourceOfNewTopic(t *testing.T) {
	tier.System(t)
	onKfake(t, fullSourceOfRecreatedTopic)
}

func TestKafkaSourceStartsAtEndOnce(t *testing.T) {
	tier.System(t)
	onKfake(t, sourceStartsAtEndOnce)
}

// The server does not report cleanup.policy, so only the gap in the offsets shows the removal.
func TestKafkaSourceNamesCompaction(t *testing.T) {
	tier.System(t)
	t.Parallel()
	k := newKafka(t)
	newRig(t, 1).newSource(k, compactedTopic).afterCompaction(driver.PositionLost)
}

// kafkaSource is a flow from a Kafka topic, with a group that the test knows.
type kafkaSource struct {
	*flow
	k kafkaCluster
}

// newSource creates a queue, and a topic with one partition.
func (r *rig) newSource(k kafkaCluster, configs map[string]string) kafkaSource {
	r.t.Helper()
	f := r.sourceWithoutTopic(k)
	r.must(k.createSingle(r.ctx, f.remote, configs))
	return f
}

func (r *rig) sourceWithoutTopic(k kafkaCluster) kafkaSource {
	r.t.Helper()
	f := kafkaSource{r.newFlow(k, source), k}
	f.spec.Policy["group"] = uniqueName("group")
	r.createQueue(f.spec.Queue, control.QueueSpec{})
	return f
}

// producer returns a client that writes to the partition that a record names.
func (f kafkaSource) producer(opts ...kgo.Opt) *kgo.Client {
	f.t.Helper()
	c, err := f.k.client(append(opts, kgo.DefaultProduceTopic(f.remote), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MetadataMinAge(50*time.Millisecond))...)
	f.must(err)
	f.t.Cleanup(c.Close)
	return c
}

// produce writes numbered messages as copies of a record.
func (f kafkaSource) produce(c *kgo.Client, like kgo.Record, from, to int) {
	f.t.Helper()
	var records []*kgo.Record
	for _, m := range numbered(from, to) {
		r := like
		r.Value = m.Body
		records = append(records, &r)
	}
	f.step("write to "+f.remote, func(ctx context.Context) error { return c.ProduceSync(ctx, records...).FirstErr() })
}

// stopsWith waits until the connector has stopped for a reason, with a text in its message.
func (f *flow) stopsWith(reason driver.Reason, text string) {
	f.t.Helper()
	f.within(fmt.Sprintf("%s is Degraded with %s and %q", f.name, reason, text), func() error {
		s, err := f.state()
		if a := s.Activity; err == nil &&
			(a.Phase != control.Degraded || a.Reason != string(reason) || !strings.Contains(a.Message, text)) {
			err = fmt.Errorf("%+v", a)
		}
		return err
	})
}

// readyWith waits until the connector is Ready, with a text in its basis.
func (f *flow) readyWith(basis string) {
	f.t.Helper()
	f.within(fmt.Sprintf("%s is Ready with %q", f.name, basis), func() error {
		s, err := f.state()
		if a := s.Activity; err == nil && (a.Phase != control.Ready || !strings.Contains(a.Basis, basis)) {
			err = fmt.Errorf("%+v", a)
		}
		return err
	})
}

// movedOnly fails the test unless the connector has moved exactly n messages.
func (f *flow) movedOnly(n int) {
	f.t.Helper()
	if moved := f.movedNow(); moved != n {
		f.t.Fatal(f.explain(fmt.Errorf("%d messages have moved, not %d", moved, n)))
	}
}

// awaitCommitted waits until the offsets of the spec's group add up to n.
func (f *flow) awaitCommitted(groups *kadm.Client, n int64) {
	f.t.Helper()
	f.within("the source has committed its offsets", func() error {
		offsets, err := groups.FetchOffsets(f.ctx, f.spec.Policy["group"])
		var sum int64
		offsets.Each(func(o kadm.OffsetResponse) { sum += o.At })
		if err == nil && sum != n {
			err = fmt.Errorf("they add up to %d, not %d", sum, n)
		}
		return f.explain(err)
	})
}

// A source with a new group stores no record twice, whichever leader wrote it.
func sourceAfterRemovedRecords(t *testing.T, k kafkaCluster) {
	r := newRig(t, 1)
	f := r.newFlow(k, source)
	f.create(control.QueueSpec{})
	feed := func(from, to int) {
		list := numbered(from, to)
		for i := range list {
			list[i].Key = "one partition"
		}
		f.feed(list)
	}
	feed(0, 1500)
	r.must(k.changeLeaders(r.ctx, f.remote))
	feed(1500, 1510)
	f.apply()
	f.arrived(1510)
	r.must(k.changeLeaders(r.ctx, f.remote))
	feed(1510, 1520)
	f.spec.Policy["group"] = uniqueName("group")
	f.apply()
	f.awaitCommitted(k.admin(t), 1520) // the first group may have moved the last messages
	f.arrived(1520)

	// The source is stopped while Kafka removes a record that it has not read.
	r.must(r.Nodes[0].Stop())
	feed(1520, 1521)
	ends, err := k.admin(t).ListEndOffsets(r.ctx, f.remote)
	r.must(err)
	deleted, err := k.admin(t).DeleteRecords(r.ctx, ends.Offsets())
	r.must(errors.Join(err, deleted.Error()))
	feed(1520, 1530)
	r.must(r.Start(r.Nodes[0]))
	f.stopsWith(driver.PositionLost, "policy.group")
	f.spec.Policy["group"] = uniqueName("group")
	f.apply()
	f.arrived(1530)
}

// The source loses its offsets, and later has them reset, each time while its node is stopped.
func sourceContinuesAtTheQueue(t *testing.T, k kafkaCluster) {
	r := newRig(t, 1)
	f := r.newFlow(k, source)
	f.spec.Policy["startAt"], f.spec.Policy["group"] = "end", uniqueName("group")
	r.createQueue(f.spec.Queue, control.QueueSpec{})
	r.must(k.createSingle(r.ctx, f.remote, nil))
	f.feed(numbered(100, 105))
	f.apply()
	groups := k.admin(t)
	f.awaitCommitted(groups, 5)
	f.feed(numbered(0, 10))
	f.arrived(10)

	r.must(r.Nodes[0].Stop())
	_, err := groups.DeleteGroup(r.ctx, f.spec.Policy["group"])
	r.must(err)
	f.feed(numbered(10, 20))
	r.must(r.Start(r.Nodes[0]))
	f.arrived(20)

	r.must(r.Nodes[0].Stop())
	r.must(k.resetOffsets(r.ctx, f.spec.Policy["group"], f.remote, 0))
	f.feed(numbered(20, 30))
	r.must(r.Start(r.Nodes[0]))
	f.stopsWith(driver.PositionLost, "was reset to offset 0")
	f.spec.Policy["startAt"], f.spec.Policy["group"] = "begin", uniqueName("group")
	f.apply()
	f.arrived(30)

	// A reset forwards skips the records before it.
	r.must(r.Nodes[0].Stop())
	f.feed(append(numbered(100, 105), numbered(30, 40)...))
	r.must(k.resetOffsets(r.ctx, f.spec.Policy["group"], f.remote, 40))
	r.must(r.Start(r.Nodes[0]))
	f.arrived(40)

	// Only a connector that is created again stores all 50 records after a reset to the start.
	r.must(r.Nodes[0].Stop())
	r.must(k.resetOffsets(r.ctx, f.spec.Policy["group"], f.remote, 0))
	r.must(r.Start(r.Nodes[0]))
	f.stopsWith(driver.PositionLost, "create it again")
	r.command("delete", "connector", f.name, "--wait")
	f.apply()
	f.awaitCommitted(groups, 50)
	f.movedOnly(40 + 50)
}

// Retention passes three stopped sources. One has read all records, and one has also lost its offsets.
func sourceAfterRetention(t *testing.T, k kafkaCluster) {
	r, admin := newRig(t, 1), k.admin(t)
	old := kgo.Record{Timestamp: time.Now().Add(-2 * time.Hour)}
	behind, expired, level := r.newSource(k, nil), r.newSource(k, nil), r.newSource(k, nil)
	for _, f := range []kafkaSource{behind, expired, level} {
		f.produce(f.producer(), old, 0, 10)
		f.apply()
		f.awaitCommitted(admin, 10)
	}
	r.must(r.Nodes[0].Stop())
	behind.produce(behind.producer(), old, 100, 105)
	expired.produce(expired.producer(), old, 100, 105)
	_, err := admin.DeleteGroup(r.ctx, expired.spec.Policy["group"])
	r.must(err)
	for f, end := range map[kafkaSource]int64{behind: 15, expired: 15, level: 10} {
		r.must(k.changeLeaders(r.ctx, f.remote))
		hour := []kadm.AlterConfig{{Name: "retention.ms", Value: new("3600000")}}
		_, err := admin.AlterTopicConfigs(r.ctx, hour, f.remote)
		r.must(err)
		r.poll(200*time.Millisecond, "retention has emptied "+f.remote, func() error {
			k.cleanLogs()
			starts, err := admin.ListStartOffsets(r.ctx, f.remote)
			if o, _ := starts.Lookup(f.remote, 0); err == nil && o.Offset != end {
				err = fmt.Errorf("the log starts at %+v", o)
			}
			return err
		})
		f.feed(numbered(10, 20))
	}
	r.must(r.Start(r.Nodes[0]))
	level.arrived(20)
	behind.stopsWith(driver.PositionLost, "from offset 10: Kafka has removed records")
	behind.movedOnly(10)
	r.must(k.resetOffsets(r.ctx, behind.spec.Policy["group"], behind.remote, 15))
	behind.arrived(20)
	expired.stopsWith(driver.PositionLost, "from offset 10: Kafka has removed records")
	expired.movedOnly(10)
	expired.spec.Policy["group"] = uniqueName("group")
	expired.apply()
	expired.arrived(20)
}

// compactedTopic closes a segment at a record that is a minute younger than its first one, and then compacts it.
var compactedTopic = map[string]string{
	"cleanup.policy": "compact", "segment.ms": "60000", "min.cleanable.dirty.ratio": "0",
}

// afterCompaction lets compaction pass the stopped source. The source must stop for the reason, and read the remaining
// records once its spec names the loss.
func (f kafkaSource) afterCompaction(reason driver.Reason) {
	c, old := f.producer(), time.Now().Add(-time.Hour)
	write := func(key string, at time.Time, number int) {
		f.produce(c, kgo.Record{Key: []byte(key), Timestamp: at}, number, number+1)
	}
	write("a", old, 0)
	f.spec.Loss = driver.LossCompaction
	f.apply()
	f.awaitCommitted(f.k.admin(f.t), 1)
	f.must(f.Nodes[0].Stop())
	write("b", old, 100)
	write("b", old, 1)
	write("c", time.Now(), 2)
	f.poll(200*time.Millisecond, "compaction has removed a record", func() error {
		f.k.cleanLogs()
		y := newTally(3)
		return errors.Join(f.k.Consume(f.ctx, f.remote, y.add), y.incomplete())
	})

	// A spec cannot change while its only node is stopped. Without its password, the source waits for the change.
	f.writeCredential(passwordFile, wrongPassword)
	f.must(f.Start(f.Nodes[0]))
	f.spec.Loss = "none"
	f.spec.Policy["passwordFile"] = "credentials/right"
	f.writeCredential("credentials/right", password)
	f.apply()
	f.stopsWith(reason, driver.LossCompaction)
	f.movedOnly(1)
	f.spec.Loss = driver.LossCompaction
	f.apply()
	f.arrived(3)
}

// An open transaction holds back the records after it, and an aborted one is no loss.
func sourceReadsCommitted(t *testing.T, k kafkaCluster) {
	r := newRig(t, 1)
	f := r.newSource(k, nil)
	c := f.producer(kgo.TransactionalID(uniqueName("writer")), kgo.TransactionTimeout(5*time.Minute))
	begin := func(from, to int) {
		r.must(c.BeginTransaction())
		f.produce(c, kgo.Record{}, from, to)
	}
	begin(100, 110)
	r.must(c.EndTransaction(r.ctx, kgo.TryAbort))
	begin(0, 10)
	r.must(c.EndTransaction(r.ctx, kgo.TryCommit))
	begin(110, 115)
	f.feed(numbered(10, 20))
	f.produce(c, kgo.Record{}, 115, 120)
	f.apply()
	f.awaitCommitted(k.admin(t), 22) // with two markers
	f.movedOnly(10)

	// This source starts before the open transaction, and not at the end of the log.
	late := r.flowBetween(k, source, uniqueName("late"), f.remote)
	late.spec.Policy["startAt"] = "end"
	r.createQueue(late.spec.Queue, control.QueueSpec{})
	late.apply()
	late.readyWith("")

	r.must(c.EndTransaction(r.ctx, kgo.TryAbort))
	f.arrived(20)
	f.awaitCommitted(k.admin(t), 43)
	r.within("the second source has the records within the transaction", late.hasMoved(10))
	late.movedOnly(10)
}

// startAt does not apply to a partition that is added while the source runs, or while it is stopped.
func sourceReadsNewPartitions(t *testing.T, k kafkaCluster) {
	r := newRig(t, 1)
	f := r.newSource(k, nil)
	f.feed(numbered(100, 105))
	f.spec.Policy["startAt"] = "end"
	f.apply()
	f.awaitCommitted(k.admin(t), 5)
	add := func(partition int32, from, to int) {
		r.must(k.setPartitions(r.ctx, f.remote, int(partition)+1))
		f.produce(f.producer(), kgo.Record{Partition: partition}, from, to)
	}
	add(1, 0, 10)
	f.arrived(10)
	r.must(r.Nodes[0].Stop())
	add(2, 10, 20)
	r.must(r.Start(r.Nodes[0]))
	f.arrived(20)
}

// The new topic's records have the offsets of the old one's, and are no repeats.
func sourceOfRecreatedTopic(t *testing.T, k kafkaCluster) {
	r := newRig(t, 1)
	f := r.newSource(k, nil)
	f.spec.Policy["startAt"] = "end"
	f.apply()
	f.readyWith("")
	f.feed(numbered(0, 10))
	f.arrived(10)
	remove := func() {
		_, err := k.admin(t).DeleteTopic(r.ctx, f.remote)
		r.must(err)
	}
	remove()
	f.degraded(driver.NotFound)
	r.must(k.createSingle(r.ctx, f.remote, nil))
	f.feed(numbered(10, 30))
	f.arrived(30)
	f.readyWith("was deleted and created again")

	r.must(r.Nodes[0].Stop())
	f.feed(numbered(100, 105))
	remove()
	r.must(k.createSingle(r.ctx, f.remote, nil))
	f.feed(numbered(30, 60))
	r.must(r.Start(r.Nodes[0]))
	f.arrived(60)
	f.readyWith("was deleted and created again")
}

// A source with a full queue has no connection between its attempts, so it does not see the topic change.
func fullSourceOfRecreatedTopic(t *testing.T, k kafkaCluster) {
	const report = "was deleted and created again, and any unread messages"
	r := newRig(t, 1)
	f := r.newSource(k, nil)
	r.applyQueue(f.spec.Queue, control.QueueSpec{Limits: control.QueueLimits{Messages: 5}})
	f.feed(numbered(0, 20))
	f.apply()
	f.degraded("QueueFull")
	_, err := k.admin(t).DeleteTopic(r.ctx, f.remote)
	r.must(err)
	f.degraded(driver.NotFound)
	r.must(k.createSingle(r.ctx, f.remote, nil))
	f.readyWith(report)

	r.must(r.Nodes[0].Stop())
	if log, err := os.ReadFile(r.Nodes[0].Log); err != nil || !strings.Contains(string(log), report) {
		t.Errorf("the node's log does not report the loss: %v", err)
	}
	r.must(r.Start(r.Nodes[0]))
	f.readyWith(report)
	r.applyQueue(f.spec.Queue, control.QueueSpec{})
	f.feed(numbered(5, 30))
	f.arrived(30)
}

// The queue has had no record, and the source continues on a node that has never run it.
func sourceStartsAtEndOnce(t *testing.T, k kafkaCluster) {
	r, admin := newRig(t, 3), k.admin(t)
	recreated, expired := r.newSource(k, nil), r.newSource(k, nil)
	both := []kafkaSource{recreated, expired}
	recreated.feed(numbered(100, 105))
	for _, f := range both {
		f.spec.Policy["startAt"], f.spec.Policy["node"] = "end", "n2"
		f.apply()
		f.within("the source is Ready", func() error {
			s, err := f.state()
			if err == nil && s.Status.Phase != control.Ready {
				err = fmt.Errorf("%+v", s)
			}
			return err
		})
	}
	r.writeCredential(passwordFile, wrongPassword) // it keeps the sources stopped until their specs change
	r.must(r.Nodes[1].Stop())
	_, err := admin.DeleteTopic(r.ctx, recreated.remote)
	r.must(err)
	r.must(k.createSingle(r.ctx, recreated.remote, nil))
	_, err = admin.DeleteGroup(r.ctx, expired.spec.Policy["group"])
	r.must(err)
	r.must(r.Start(r.Nodes[1]))
	r.writeCredential("credentials/right", password)
	for _, f := range both {
		f.feed(numbered(0, 10))
		f.spec.Policy["node"], f.spec.Policy["passwordFile"] = "n1", "credentials/right"
		f.apply()
		f.arrived(10)
	}
	recreated.readyWith("was deleted and created again")
}
