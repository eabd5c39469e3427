package control

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

var fullPolicy = DeliveryPolicy{
	MaxAttempts: 5, Backoff: Backoff{Duration(time.Second), Duration(time.Minute)}, AckTimeout: Duration(time.Hour),
	DeadLetterQueue: "d", TTL: Duration(time.Millisecond), SingleActiveConsumer: true,
}

// policyRegistry passes every mutation through its encoding, and every state through a snapshot.
type policyRegistry struct {
	*testing.T
	s *State
}

func newPolicyRegistry(t *testing.T, version uint32) *policyRegistry {
	t.Parallel()
	s := NewState()
	s.Apply(1, Command{Raise: &Raise{To: version}})
	return &policyRegistry{t, s}
}

func (r *policyRegistry) do(c Command) Result {
	r.Helper()
	c, err := Decode(c.Append(nil))
	if err != nil {
		r.Fatal(err)
	}
	res := r.s.Apply(r.s.Version()+1, c)
	restored, err := Restore(r.s.Snapshot())
	if err != nil {
		r.Fatal(err)
	}
	if a, b := fmt.Sprint(r.s.Queues(), r.s.deadLetters), fmt.Sprint(restored.Queues(), restored.deadLetters); a != b {
		r.Fatalf("a snapshot changed\n%s\nto\n%s", a, b)
	}
	return res
}

// apply expects a refusal that contains the text, or none if it is empty.
func (r *policyRegistry) apply(name string, spec QueueSpec, refusal string) Result {
	r.Helper()
	res := r.do(Command{Mutation: &Mutation{Verb: Apply, Kind: KindQueue, Name: name, Queue: &spec, At: 1}})
	if (res.Err == nil) != (refusal == "") || res.Err != nil && !strings.Contains(res.Err.Message, refusal) {
		r.Fatalf("apply %s: got %v, want %q", name, res.Err, refusal)
	}
	return res
}

func deadLettersTo(target string, replicas int) QueueSpec {
	return QueueSpec{Replicas: replicas, Delivery: DeliveryPolicy{DeadLetterQueue: target}}
}

func TestPolicyEncoding(t *testing.T) {
	r := newPolicyRegistry(t, DeliveryVersion)
	const (
		head   = "056170706c7905517565756501710200000000000000" + "00"
		policy = "0580a8d6b907" + "80e0ba84bf03" + "8080c58bc6d101" + "80897a" + "016401"
	)
	m := &Mutation{Verb: Apply, Kind: KindQueue, Name: "q", Queue: &QueueSpec{}, At: 1}
	if got := hex.EncodeToString(Command{Mutation: m}.Append(nil)); got != "020101"+head {
		t.Errorf("without a policy: %s", got)
	}
	m.Queue.Delivery = fullPolicy
	whole := Command{Mutation: m}.Append(nil)
	if got := hex.EncodeToString(whole); got != "020181"+head+policy {
		t.Errorf("with a policy: %s", got)
	}
	for n := range whole {
		if _, err := Decode(whole[:n]); err == nil {
			t.Errorf("the first %d bytes were decoded", n)
		}
	}
	for _, text := range []string{"020181" + head + "00000000000000", "020180" + head[:30] + policy} {
		if b, _ := hex.DecodeString(text); func() bool { _, err := Decode(b); return err == nil }() {
			t.Errorf("%s was decoded", text)
		}
	}
	if res := r.do(Command{Mutation: m}); res.Queue.Spec.Delivery != fullPolicy {
		t.Errorf("stored %+v", res.Queue.Spec)
	}
	if got := hex.EncodeToString(r.s.Snapshot()); !strings.Contains(got, "0102"+policy) {
		t.Errorf("the snapshot lacks one policy of uid 2: %s", got)
	}
}

func TestPolicyChangesTheGeneration(t *testing.T) {
	r := newPolicyRegistry(t, DeliveryVersion)
	second := Duration(time.Second)
	for i, c := range []struct {
		policy     DeliveryPolicy
		generation uint64
	}{
		{DeliveryPolicy{}, 1},
		{DeliveryPolicy{Backoff: Backoff{Initial: second}}, 2},
		{DeliveryPolicy{Backoff: Backoff{second, second}}, 2},
		{fullPolicy, 3},
		{DeliveryPolicy{}, 4},
	} {
		if got := r.apply("q", QueueSpec{Delivery: c.policy}, "").Queue.Metadata.Generation; got != c.generation {
			t.Errorf("step %d: generation %d, want %d", i, got, c.generation)
		}
	}
}

func TestPolicyNeedsClusterVersion(t *testing.T) {
	r := newPolicyRegistry(t, OperationsVersion)
	r.apply("q", QueueSpec{Delivery: fullPolicy}, "needs cluster version 5, and the cluster is at version 4")
	r.apply("q", QueueSpec{}, "")
	r.do(Command{Raise: &Raise{To: DeliveryVersion}})
	r.apply("q", QueueSpec{Delivery: fullPolicy}, "")
}

func TestPolicyValidation(t *testing.T) {
	t.Parallel()
	least, most := Duration(DelayMin), Duration(longDelayMax)
	for _, c := range []struct {
		policy DeliveryPolicy
		field  string // below spec.delivery; "" if the policy is valid
	}{
		{DeliveryPolicy{MaxAttempts: AttemptsMax, Backoff: Backoff{least, most}, AckTimeout: least, TTL: most}, ""},
		{DeliveryPolicy{MaxAttempts: AttemptsMax + 1}, "maxAttempts"},
		{DeliveryPolicy{Backoff: Backoff{Initial: -1}}, "backoff"},
		{DeliveryPolicy{Backoff: Backoff{least - 1, most}}, "backoff.initial"},
		{DeliveryPolicy{Backoff: Backoff{Max: most}}, "backoff.initial"},
		{DeliveryPolicy{Backoff: Backoff{least, most + 1}}, "backoff.max"},
		{DeliveryPolicy{Backoff: Backoff{most, least}}, "backoff.max"},
		{DeliveryPolicy{AckTimeout: least - 1}, "ackTimeout"},
		{DeliveryPolicy{TTL: most + 1}, "ttl"},
		{DeliveryPolicy{DeadLetterQueue: strings.Repeat("x", NameMax)}, ""},
		{DeliveryPolicy{DeadLetterQueue: strings.Repeat("x", NameMax+1)}, "deadLetterQueue"},
		{DeliveryPolicy{DeadLetterQueue: "a\nb"}, "deadLetterQueue"},
		{DeliveryPolicy{DeadLetterQueue: "q"}, ""}, // the registry decides, by the cluster version
	} {
		err := ValidateQueue("q", QueueSpec{Delivery: c.policy})
		if (err == nil) != (c.field == "") || err != nil && err.Field != "spec.delivery."+c.field {
			t.Errorf("%+v: %+v, want field %q", c.policy, err, c.field)
		}
	}
}

func TestBackoffJSON(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]Backoff{
		`"5s"`:                          {Duration(5 * time.Second), Duration(5 * time.Second)},
		`{"initial":"1s","max":"1m0s"}`: fullPolicy.Backoff,
	} {
		var got Backoff
		if err := json.Unmarshal([]byte(text), &got); err != nil || got != want {
			t.Errorf("%s: %+v, %v", text, got, err)
		}
		if b, err := json.Marshal(want); err != nil || string(b) != text {
			t.Errorf("%+v: %s, %v", want, b, err)
		}
	}
	if b, err := json.Marshal(QueueSpec{}); err != nil || bytes.Contains(b, []byte("delivery")) {
		t.Errorf("a spec without a policy: %s, %v", b, err)
	}
}

func TestDeadLetterCycles(t *testing.T) {
	r := newPolicyRegistry(t, DeliveryVersion)
	const n = 12
	name := func(i int) string { return fmt.Sprint("q", i) }
	for i := range n { // each names one that does not exist yet
		r.apply(name(i), deadLettersTo(name(i+1), 1), "")
	}
	r.apply(name(n), deadLettersTo(name(0), 1), `"q7" -> 4 more -> "q12"`)
	r.apply(name(n), QueueSpec{}, "")
	r.apply(name(n), deadLettersTo(name(n-1), 1), `"q12" -> "q11" -> "q12"`)
	r.apply("side", deadLettersTo(name(3), 1), "")
	if got := r.s.DeadLetterSources(name(3)); !slices.Equal(got, []string{"q2", "side"}) {
		t.Errorf("sources %q", got)
	}
	r.apply(name(5), QueueSpec{}, "")
	r.apply(name(n), deadLettersTo(name(0), 1), "")

	r.s.queues[name(5)].Spec = deadLettersTo(name(6), 1).WithDefaults()
	if _, err := Restore(r.s.Snapshot()); err == nil || !strings.Contains(err.Error(), "cycle") {
		t.Errorf("a snapshot with a cycle: %v", err)
	}
}

func TestDeadLetterQueueIsNotWeaker(t *testing.T) {
	r := newPolicyRegistry(t, DeliveryVersion)
	uid := r.apply("q", deadLettersTo("d", 3), "").Queue.Metadata.UID
	r.apply("d", QueueSpec{}, `spec.replicas is too weak for the dead-letter queue of "q"`)
	r.apply("d", QueueSpec{Replicas: 5}, "")
	r.apply("d", QueueSpec{Replicas: 3}, "")
	r.apply("q", deadLettersTo("d", 5), "its replicas is 3, below 5")
	r.apply("q", deadLettersTo("d", 1), "")
	r.apply("d", QueueSpec{Durability: Written}, "spec.durability is too weak")

	r.do(Command{Mutation: &Mutation{Verb: Delete, Kind: KindQueue, Name: "q", At: 1}})
	r.apply("d", QueueSpec{Durability: Written}, "")
	r.apply("p", deadLettersTo("d", 1), "its durability is written")
	r.do(Command{Remove: &Remove{Kind: KindQueue, UID: uid}})
	if got := r.s.DeadLetterSources("d"); len(got) > 0 {
		t.Errorf("sources %q after the removal", got)
	}
}
