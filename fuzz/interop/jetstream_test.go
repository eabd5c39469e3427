//go:build system

package interop

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"weida/broker/connector/driver"
	"weida/broker/control"
	"weida/fuzz/testbed/tier"
)

func TestJetStreamSourceUnderKills(t *testing.T) {
	tier.System(t)
	t.Parallel()
	underKills(t, newJetStream(t), source)
}

func TestJetStreamSourceToAnExchangeUnderKills(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	routedUnderKills(t, newJetStream(t))
}

func TestJetStreamSinkUnderKills(t *testing.T) {
	tier.System(t)
	t.Parallel()
	underKills(t, newJetStream(t), sink)
}

// TestJetStreamCluster uses streams with three replicas, and kills all three servers.
func TestJetStreamCluster(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, d := range []direction{source, sink} {
		t.Run(string(d), func(t *testing.T) {
			t.Parallel()
			underKills(t, newJetStreamCluster(t), d)
		})
	}
}

func TestJetStreamMistakes(t *testing.T) {
	tier.System(t)
	t.Parallel()
	withMistakes(t, newJetStream(t))
}

func TestJetStreamWithoutControlQuorum(t *testing.T) {
	tier.System(t)
	t.Parallel()
	withoutControlQuorum(t, newJetStream(t))
}

func TestJetStreamManual(t *testing.T) {
	tier.System(t)
	t.Parallel()
	manualManifests(t, newJetStream(t), "JetStream connector", "orders", "shipments")
}

func TestJetStreamRoundTripAndRate(t *testing.T) {
	tier.System(t)
	if !long {
		t.Parallel()
	}
	j := newJetStream(t)
	roundTrip(t, j)
	rateBesideBareClient(t, j, source)
	rateBesideBareClient(t, j, sink)
}

// askJetStream repeats requests of the bare client until they succeed.
func (r *rig) askJetStream(j *jetStream, what string, do func(context.Context, jetstream.JetStream) error) {
	r.t.Helper()
	r.step(what, func(ctx context.Context) error { return j.ask(ctx, do) })
}

// TestJetStreamSinkGuarantees gives a sink the streams whose acknowledgement means less than a write.
func TestJetStreamSinkGuarantees(t *testing.T) {
	tier.System(t)
	t.Parallel()
	j, r := newJetStream(t), newRig(t, 1)
	const n = 5
	begin := func(stream jetstream.StreamConfig) *flow {
		f := r.newFlow(j.with(stream), sink)
		f.create(control.QueueSpec{})
		f.feed(numbered(0, n))
		return f
	}
	for basis, stream := range map[string]jetstream.StreamConfig{
		"memory": {Storage: jetstream.MemoryStorage}, "async": {PersistMode: jetstream.AsyncPersistMode},
	} {
		f := begin(stream)
		f.apply()
		if a := f.degraded(evidenceOverstated).Activity; a.Evidence != "accepted" || !strings.Contains(a.Basis, basis) {
			t.Errorf("%s: %+v", basis, a)
		}
		f.spec.Evidence, f.spec.Loss = "accepted", "duplicates,restart"
		f.apply()
		f.arrived(n)
	}

	silent, elsewhere := begin(jetstream.StreamConfig{NoAck: true}), begin(jetstream.StreamConfig{})
	unwanted := begin(jetstream.StreamConfig{Retention: jetstream.InterestPolicy})
	elsewhere.spec.Policy["subject"] = j.Key(unwanted.remote)
	for f, reason := range map[*flow]driver.Reason{
		silent: driver.Refused, elsewhere: driver.Unroutable, unwanted: driver.Unroutable,
	} {
		f.apply()
		if f.degraded(reason); f.movedNow() != 0 {
			t.Errorf("the sink with %s has accepted messages", reason)
		}
	}
	r.askJetStream(j, "create a consumer", func(ctx context.Context, api jetstream.JetStream) error {
		_, err := api.CreateConsumer(ctx, unwanted.remote, jetstream.ConsumerConfig{Durable: "bare"})
		return err
	})
	unwanted.arrived(n)

	// A message that a full stream refused must not count as a duplicate later.
	full := begin(jetstream.StreamConfig{MaxMsgs: 2, Discard: jetstream.DiscardNew})
	full.apply()
	full.degraded(driver.Refused)
	r.askJetStream(j, "raise the limit", func(ctx context.Context, api jetstream.JetStream) error {
		_, err := api.UpdateStream(ctx, jetstream.StreamConfig{Name: full.remote, Subjects: []string{full.remote + ".>"}})
		return err
	})
	full.arrived(n)
}

// TestJetStreamAwkwardMessages passes what a NATS header cannot hold, what the server acts on, and what is too large.
func TestJetStreamAwkwardMessages(t *testing.T) {
	tier.System(t)
	t.Parallel()
	j, r := newJetStream(t), newRig(t, 1)
	out := r.newFlow(j.with(jetstream.StreamConfig{AllowRollup: true, MaxMsgSize: 900 << 10}), sink)
	out.spec.Loss += ",unfit"
	out.create(control.QueueSpec{})
	large := make([]byte, 800<<10)
	want := []message{
		{Body: []byte("a"), Key: "\x00\xff\r\n", Headers: map[string]string{
			"message-id": "same", "x": "1\r\nNats-Rollup: all",
		}},
		{Body: []byte("b"), Headers: map[string]string{"message-id": "same", "x": " padded\t", "empty": ""}},
		{Body: []byte{}, Headers: map[string]string{
			"weida-names": "nats-rollup=Nats-Rollup&status=Status", "nats-rollup": "all", "status": "404",
		}},
	}
	for range 7 { // more than one pull request takes
		want = append(want, message{Body: large})
	}
	out.feed([]message{{Body: make([]byte, 950<<10)}, {Body: make([]byte, 1<<20)}})
	out.feed(want)
	out.apply()
	in := r.flowBetween(j, source, uniqueName("back"), out.remote)
	r.createQueue(in.spec.Queue, control.QueueSpec{})
	in.apply()
	for i, got := range in.queued(len(want)) {
		r.expect(fmt.Sprint("message ", i), got, want[i])
	}
	r.within("the sink has rejected two messages", func() error {
		s, err := out.state()
		if err == nil && s.Activity.Rejected != 2 {
			err = fmt.Errorf("%+v", s.Activity)
		}
		return err
	})

	// With subjectFrom, the key is the subject, but only within the pattern.
	keyed := r.newFlow(j, sink)
	keyed.spec.Loss += ",unfit"
	keyed.spec.Policy["subject"], keyed.spec.Policy["subjectFrom"] = keyed.remote+".eu.*", "key"
	keyed.create(control.QueueSpec{})
	fits := message{Body: []byte("fits"), Key: keyed.remote + ".eu.1"}
	keyed.feed([]message{{}, {Key: keyed.remote + ".us.1"}, {Key: keyed.remote + ".eu.a b"}, fits})
	keyed.apply()
	r.expect("by key", keyed.firstRemote(), fits)

	// A source terminates a message whose headers do not fit, and goes on.
	unfit := r.newFlow(j, source)
	unfit.spec.Loss = "unfit"
	unfit.create(control.QueueSpec{})
	unfit.feed(append([]message{{Headers: tooManyHeaders()}}, numbered(0, 3)...))
	unfit.apply()
	unfit.inOrder(3)
	unfit.acknowledged(j)
}
