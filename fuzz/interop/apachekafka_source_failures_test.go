//go:build system

package interop

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"weida/broker/connector/driver"
	"weida/fuzz/testbed/tier"
)

func TestApacheKafkaSourceUnderKills(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	underKills(t, useApacheKafkaAlone(t), source)
}

// write produces numbered messages with acks=1. It first asks broker 3, which the tests of this file leave running.
func (f kafkaSource) write(partition int32, from, to int) {
	f.t.Helper()
	f.k = seeded{f.k, strings.Split(f.k.Addr(), ",")[2]}
	c := f.producer(kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite())
	defer c.Close()
	f.produce(c, kgo.Record{Partition: partition}, from, to)
}

// seeded is a cluster whose clients begin with one broker.
type seeded struct {
	kafkaCluster
	seed string
}

func (s seeded) client(opts ...kgo.Opt) (*kgo.Client, error) {
	return kafkaClient{s.seed}.client(opts...)
}

// Kafka hides the records of a partition that has too few replicas in sync. A leader that is elected meanwhile does not
// even tell where its log ends.
func TestApacheKafkaSourceBelowMinInSync(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	k := useApacheKafkaAlone(t)
	r := newRig(t, 1)
	f, fresh, atEnd := r.sourceWithoutTopic(k), r.sourceWithoutTopic(k), r.sourceWithoutTopic(k)
	atEnd.spec.Policy["topic"], atEnd.spec.Policy["startAt"] = f.remote, "end"
	fresh.remote, fresh.spec.Policy["topic"] = f.remote, f.remote
	r.must(k.CreateTopic(r.ctx, f.remote, map[string]string{"min.insync.replicas": "2"}, []int32{1, 2}, []int32{3, 1}))
	f.produce(f.producer(), kgo.Record{}, 0, 10)
	f.apply()
	f.arrived(10)

	r.must(k.Pause(2))
	r.must(k.AwaitBrokers())
	f.write(0, 30, 40)
	f.write(1, 10, 20)
	f.arrived(20)

	r.must(r.Nodes[0].Stop())
	r.must(k.Pause(1))
	r.must(k.AwaitBrokers())
	r.must(k.Start(1))
	r.must(k.AwaitPartitions(func(p kmsg.MetadataResponseTopicPartition) bool {
		return hasLeader(p) && len(p.ISR) == 1+int(p.Partition)
	}, f.remote))
	f.write(1, 20, 30)
	r.must(r.Start(r.Nodes[0]))
	fresh.apply()
	f.arrived(30)
	fresh.arrived(30)
	f.readyWith("")
	atEnd.apply()
	atEnd.stopsWith(driver.Refused, "min.insync.replicas")

	r.must(k.Start(2))
	atEnd.readyWith("")
	f.arrived(40)
	fresh.arrived(40)
}

// Broker 2 lacks records that the sources have read, and becomes their leader. It then gives the same offsets to other
// records. The topic enables that election, or only the controller does.
func TestApacheKafkaSourceAfterUncleanElection(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	k := useApacheKafkaAlone(t)
	r, stopped := newRig(t, 1), newRig(t, 1)
	unclean := map[string]string{"unclean.leader.election.enable": "true"}
	byTopic, whileStopped := r.sourceWithoutTopic(k), stopped.sourceWithoutTopic(k)
	byController, withOther := r.sourceWithoutTopic(k), r.sourceWithoutTopic(k)
	r.must(k.CreateTopic(r.ctx, byTopic.remote, unclean, []int32{1, 2}))
	r.must(k.CreateTopic(r.ctx, whileStopped.remote, unclean, []int32{1, 2}))
	r.must(k.CreateTopic(r.ctx, byController.remote, nil, []int32{1, 2}))
	r.must(k.CreateTopic(r.ctx, withOther.remote, nil, []int32{1, 2}, []int32{3, 1}))
	all := []kafkaSource{byTopic, whileStopped, byController, withOther}
	for _, f := range all {
		f.produce(f.producer(), kgo.Record{}, 0, 10)
		f.apply()
	}
	r.must(k.Pause(2))
	r.must(k.AwaitBrokers())
	for _, f := range all {
		f.write(0, 10, 20)
	}
	for _, f := range all {
		f.arrived(20)
	}
	r.must(stopped.Nodes[0].Stop())

	k.Kill(1)
	r.must(k.AwaitBrokers())
	r.must(k.Start(2))
	r.must(k.AwaitPartitions(hasLeader, byTopic.remote, whileStopped.remote))
	byTopic.write(0, 20, 50)
	whileStopped.write(0, 20, 50)
	r.must(stopped.Start(stopped.Nodes[0]))

	// The other two topics have a partition without a leader.
	byController.stopsWith(driver.Unreachable, "LEADER_NOT_AVAILABLE")
	withOther.write(1, 20, 25)
	withOther.arrived(25)
	withOther.readyWith("partition 0 has no leader")

	r.must(k.RestartController("unclean.leader.election.enable=true"))
	r.must(k.AwaitPartitions(hasLeader, byController.remote, withOther.remote))
	withOther.write(0, 25, 50)
	for f, moved := range map[kafkaSource]int{byTopic: 20, whileStopped: 20, byController: 20, withOther: 25} {
		f.stopsWith(driver.PositionLost, "Kafka has truncated the log")
		f.movedOnly(moved)
	}
	byController.write(0, 20, 50) // its source has found a log that is too short

	r.must(k.resetOffsets(r.ctx, byTopic.spec.Policy["group"], byTopic.remote, 0))
	for _, f := range all[1:] {
		f.spec.Policy["group"] = uniqueName("group")
		f.apply()
	}
	for _, f := range all {
		f.arrived(50)
	}
}
