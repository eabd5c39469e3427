//go:build system

package interop

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"weida/broker/connector/driver"
	"weida/broker/control"
	"weida/fuzz/testbed/tier"
)

func TestKafkaSourceUnderKills(t *testing.T) {
	tier.System(t)
	kafkaUnderKills(t, source)
}

func TestKafkaSourceToAnExchangeUnderKills(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	routedUnderKills(t, newKafka(t))
}

func TestKafkaSinkUnderKills(t *testing.T) {
	tier.System(t)
	kafkaUnderKills(t, sink)
}

func kafkaUnderKills(t *testing.T, d direction) {
	if long {
		t.Run("rate", func(t *testing.T) { rateBesideBareClient(t, newKafka(t), d) })
	}
	t.Parallel()
	underKills(t, newKafka(t), d)
}

func TestKafkaRoundTrip(t *testing.T) {
	tier.System(t)
	t.Parallel()
	roundTrip(t, newKafka(t))
}

func TestKafkaMistakes(t *testing.T) {
	tier.System(t)
	t.Parallel()
	withMistakes(t, newKafka(t))
}

func TestKafkaWithoutControlQuorum(t *testing.T) {
	tier.System(t)
	t.Parallel()
	withoutControlQuorum(t, newKafka(t))
}

func TestKafkaManual(t *testing.T) {
	tier.System(t)
	t.Parallel()
	manualManifests(t, newKafka(t), "Kafka connector", "orders", "invoices")
}

func TestKafkaSinkNamesUncleanElection(t *testing.T) {
	tier.System(t)
	t.Parallel()
	k, r := newKafka(t), newRig(t, 1)
	k.unclean.Store(true)
	f := r.newFlow(k, sink)
	f.create(control.QueueSpec{})
	f.feed(numbered(0, 10))
	f.apply()
	a := f.degraded(evidenceOverstated).Activity
	if !strings.Contains(a.Message, driver.LossUncleanElection) || f.movedNow() != 0 {
		t.Errorf("%d messages have moved: %+v", f.movedNow(), a)
	}
	f.spec.Loss += "," + driver.LossUncleanElection
	f.apply()
	f.arrived(10)
}

func TestKafkaUnfitMessages(t *testing.T) {
	tier.System(t)
	onKfake(t, kafkaUnfitMessages)
}

func kafkaUnfitMessages(t *testing.T, k kafkaCluster) {
	r := newRig(t, 1)
	noise := make([]byte, 32<<10) // it does not compress
	_, _ = rand.Read(noise)
	for d, unfit := range map[direction]message{
		source: {Body: []byte("long key"), Key: strings.Repeat("k", 273<<10)},
		sink:   {Body: noise},
	} {
		f := r.newFlow(k, d)
		f.spec.Loss = strings.TrimPrefix(f.spec.Loss+",unfit", "none,")
		r.createQueue(f.spec.Queue, control.QueueSpec{})
		r.must(k.createSingle(r.ctx, f.remote, map[string]string{
			"max.message.bytes": "20000", "min.insync.replicas": "2", "unclean.leader.election.enable": "false",
		}))
		f.feed(slices.Insert(numbered(0, 20), 10, unfit))
		f.apply()
		f.arrived(20)
		r.within("one message is rejected", func() error {
			s, err := f.state()
			if err == nil && s.Activity.Rejected != 1 {
				err = fmt.Errorf("%+v", s.Activity)
			}
			return err
		})
		where := map[direction]string{source: "offset 10 of partition 0 of topic " + f.remote, sink: "message "}[d]
		r.within("the rejection is logged", func() error {
			line := fmt.Sprintf(`msg="connector rejected a message" connector=%s message="%s`, f.name, where)
			if output := r.Nodes[0].Output(1 << 20); !strings.Contains(output, line) {
				return fmt.Errorf("no line has %s", line)
			}
			return nil
		})
	}
}

func TestKafkaApplyGivesUpItsWaitAtTheTimeout(t *testing.T) {
	tier.System(t)
	t.Parallel()
	k, r := newKafka(t), newRig(t, 1)
	r.createQueue("q", control.QueueSpec{})
	path := filepath.Join(r.Dir, "connector.yaml")
	r.must(os.WriteFile(path, fmt.Appendf(nil, "kind: Connector\nmetadata: {name: in}\nspec: {protocol: kafka, "+
		"direction: source, address: 'kafka://%s', queue: q, evidence: 'stored:flushed', loss: none, "+
		"policy: {topic: missing, window: 10}}\n", k.Addr()), 0o600))
	out, err := r.try("apply", "-f", path, "--wait", "--timeout", "200ms")
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 10 ||
		!strings.Contains(out, "connector/in is not ready after 200ms") {
		t.Errorf("apply ended with %v:\n%s", err, out)
	}
	if out, err := r.try("apply", "-f", path, "--timeout", "1s"); err == nil || !strings.Contains(out, "requires --wait") {
		t.Errorf("apply without --wait ended with %v:\n%s", err, out)
	}
}
