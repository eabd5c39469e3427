//go:build system

package interop

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"weida/broker/connector/driver"
	"weida/fuzz/testbed/tier"
)

// checkPause is the pause between checks that write to Kafka or read a whole topic.
const checkPause = 500 * time.Millisecond

// change returns the change that sets a config, or removes it if the value is empty.
func change(name, value string) []kadm.AlterConfig {
	if value == "" {
		return []kadm.AlterConfig{{Op: kadm.DeleteConfig, Name: name}}
	}
	return []kadm.AlterConfig{{Name: name, Value: &value}}
}

func alterError(list kadm.AlterConfigsResponses, err error) error {
	for _, r := range list {
		if r.Err != nil {
			err = errors.Join(err, fmt.Errorf("%w: %s", r.Err, r.ErrMessage))
		}
	}
	return err
}

func (s kafkaSink) setConfig(name, value string) {
	s.t.Helper()
	s.must(alterError(s.k.Admin.AlterTopicConfigs(s.ctx, change(name, value), s.remote)))
}

// setMinInSync sets the default of some brokers, or else that of the cluster.
func (k *apacheKafka) setMinInSync(value string, brokers ...int32) error {
	return k.await(func(ctx context.Context) error {
		return alterError(k.Admin.AlterBrokerConfigs(ctx, change(minInSync, value), brokers...))
	})
}

// setEligibleLeaders sets the level of the feature that tracks eligible leader replicas. At level 1, the default of
// Kafka 4.1 and later, the cluster has one default of min.insync.replicas.
func (k *apacheKafka) setEligibleLeaders(level int16) error {
	return k.await(func(ctx context.Context) error {
		const upgrade, safeDowngrade = 1, 2
		req := kmsg.NewPtrUpdateFeaturesRequest()
		req.FeatureUpdates = []kmsg.UpdateFeaturesRequestFeatureUpdate{{
			Feature: "eligible.leader.replicas.version", MaxVersionLevel: level,
			UpgradeType: map[int16]int8{0: safeDowngrade, 1: upgrade}[level],
		}}
		resp, err := req.RequestWith(ctx, k.raw)
		if err != nil {
			return err
		}
		return kerr.ErrorForCode(resp.ErrorCode)
	})
}

func (s kafkaSink) hasLostNothing() {
	s.t.Helper()
	now, err := s.state()
	s.must(err)
	if strings.Contains(now.Activity.Basis, "has lost") {
		s.t.Errorf("the basis is %s", now.Activity.Basis)
	}
}

func TestApacheKafkaSinkBelowMinInSync(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	k, r := useApacheKafkaAlone(t), newRig(t, 1)
	all, one := r.newKafkaSink(k, safeConfigs(), []int32{1, 2}), r.newKafkaSink(k, safeConfigs(), []int32{1, 2})
	one.spec.Policy["acks"], one.spec.Evidence = "1", "stored:written"
	one.apply()
	one.stopped(evidenceOverstated, driver.LossUncleanElection, 0)
	one.spec.Loss += "," + driver.LossUncleanElection
	for _, s := range []kafkaSink{all, one} {
		s.apply()
		s.pass(0, 50)
	}
	// The leader appends these records while the follower still counts as in sync.
	r.must(k.Pause(2))
	all.feed(numbered(50, 100))
	all.stopped(driver.Refused, minInSync, 50)
	one.pass(50, 100)
	r.must(k.repair())
	for _, s := range []kafkaSink{all, one} {
		s.pass(100, 150)
		s.arrived(150)
		s.hasLostNothing()
	}
}

func TestApacheKafkaSinkFollowsTopicConfigs(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	k, r := useApacheKafka(t), newRig(t, 1)
	changes := []struct{ name, value, cause string }{
		{minInSync, "1", minInSync + "=1"},
		{minInSync, "", minInSync + "=1"},
		{uncleanEnable, "true", uncleanEnable + "=true"},
		{uncleanEnable, "", "the controller's may differ"},
	}
	var sinks []kafkaSink
	for _, c := range changes {
		s := r.newKafkaSink(k, safeConfigs(), []int32{1, 2, 3})
		s.apply()
		s.pass(0, 10)
		s.setConfig(c.name, c.value)
		sinks = append(sinks, s)
	}
	for i, s := range sinks {
		s.stopped(evidenceOverstated, changes[i].cause, 10)
		s.feed(numbered(10, 20))
		s.holds(numbered(0, 10))
		s.setConfig(changes[i].name, safeConfigs()[changes[i].name])
	}
	for _, s := range sinks {
		s.arrived(20)
	}
}

// Kafka lowers min.insync.replicas to the replication factor, and has nothing to elect among one replica.
func TestApacheKafkaSinkWithFewReplicas(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	k, r := useApacheKafka(t), newRig(t, 1)
	two := r.newKafkaSink(k, safeConfigs(minInSync, "3"), []int32{1, 2})
	two.spec.Evidence = "replicated:3"
	two.apply()
	two.stopped(evidenceOverstated, "replication factor 2", 0)
	two.spec.Evidence = "replicated:2"
	two.apply()
	two.pass(0, 10)
	for _, configs := range []map[string]string{nil, {uncleanEnable: "true"}} {
		one := r.newKafkaSink(k, configs, []int32{1})
		one.spec.Evidence = "stored:written"
		one.apply()
		one.pass(0, 10)
	}
}

func TestApacheKafkaSinkReadsBrokerDefaults(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	k, r := useApacheKafkaAlone(t), newRig(t, 1)
	t.Cleanup(func() {
		if err := errors.Join(k.setMinInSync("", 3), k.setMinInSync("1"), k.setEligibleLeaders(1)); err != nil {
			t.Error(err)
		}
	})
	r.must(k.setMinInSync("2"))
	inherit := map[string]string{uncleanEnable: "false"}
	leader, follower := r.newKafkaSink(k, inherit, []int32{1, 2}, []int32{3, 1}), r.newKafkaSink(k, inherit, []int32{1, 3})
	elsewhere := r.newKafkaSink(k, inherit, []int32{1, 2})
	for _, s := range []kafkaSink{leader, follower, elsewhere} {
		s.apply()
		s.pass(0, 10)
	}
	r.must(k.setEligibleLeaders(0))
	r.must(k.setMinInSync("1", 3))
	leader.stopped(evidenceOverstated, minInSync+"=1", 10)
	follower.stopped(evidenceOverstated, minInSync+"=1", 10) // the follower can become leader between two checks
	elsewhere.pass(10, 20)
	leader.setConfig(minInSync, "2")
	leader.pass(10, 20)
}

// Broker 1 confirms records alone and then freezes. Broker 2 lacks those, and returns first.
func TestApacheKafkaSinkInUncleanElections(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	k, r := useApacheKafkaAlone(t), newRig(t, 1)
	r.must(k.RestartController(uncleanEnable + "=true"))
	newSink := func(configs map[string]string) kafkaSink {
		configs[minInSync] = "1"
		s := r.newKafkaSink(k, configs, []int32{1, 2})
		s.spec.Evidence = "stored:written"
		s.apply()
		return s
	}
	byTopic, byController := newSink(map[string]string{uncleanEnable: "true"}), newSink(map[string]string{})
	byOperator, never := newSink(safeConfigs()), newSink(safeConfigs())
	byTopic.stopped(evidenceOverstated, uncleanEnable+"=true", 0)
	byController.stopped(evidenceOverstated, "that false is one broker's default", 0)
	for _, s := range []kafkaSink{byTopic, byController} {
		s.spec.Loss += "," + driver.LossUncleanElection
		s.apply()
	}
	losing := []kafkaSink{byTopic, byController, byOperator}
	all := append(slices.Clone(losing), never)
	for _, s := range all {
		r.must(k.AwaitPartitions(allInSync, s.remote))
		s.pass(0, 10)
	}
	r.must(k.Pause(2))
	r.must(k.AwaitBrokers())
	for _, s := range all {
		s.pass(10, 20)
	}
	r.must(k.Pause(1))
	r.must(k.AwaitBrokers())
	r.must(k.Start(2))
	r.must(k.await(func(ctx context.Context) error {
		results, err := k.Admin.ElectLeaders(ctx, kadm.ElectLiveReplica, kadm.TopicsSet{byOperator.remote: {0: {}}})
		if refused := results[byOperator.remote][0].Err; !errors.Is(refused, kerr.ElectionNotNeeded) {
			err = errors.Join(err, refused)
		}
		return err
	}))
	for _, s := range all {
		s.feed(numbered(20, 30))
	}
	for _, s := range losing {
		r.within("the sink has moved the messages", s.hasMoved(30))
		s.awaitBasis("Kafka has lost confirmed records of partition 0")
	}
	never.stopped(driver.Unreachable, "leader", 20)

	r.must(k.repair())
	for _, s := range losing {
		s.holds(append(numbered(0, 10), numbered(20, 30)...))
	}
	never.arrived(30)
	never.hasLostNothing()
}
