//go:build system

package interop

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"testing"

	"weida/broker/control"
	"weida/fuzz/testbed"
	"weida/fuzz/testbed/tier"
)

// kcat lists the queues through the only node that has a Kafka listener, also those that other nodes lead.
func TestKafkaListenerKcat(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	kcat, err := exec.LookPath("kcat")
	if err != nil {
		t.Fatal(err)
	}
	r := newRig(t, 3)
	r.createQueue("audit", control.QueueSpec{})
	r.createQueue("orders", control.QueueSpec{Replicas: 3})

	x := r.Nodes[2]
	file, err := os.ReadFile(x.File)
	r.must(err)
	r.must(os.WriteFile(x.File, append(file, "kafka:\n  listen: 127.0.0.1:0\n"...), 0o600))
	r.must(x.Kill())
	r.must(r.Start(x))
	address := r.listenerOf(x)

	const replicated = ` with 1 partitions:\s+partition 0, leader \d, replicas: \d,\d,\d, isrs: \d,\d,\d`
	want := regexp.MustCompile(`1 brokers:\s+broker 3 at ` + regexp.QuoteMeta(address) + ` \(controller\)\s+3 topics:` +
		`\s+topic "__cluster_metadata"` + replicated +
		`\s+topic "audit" with 1 partitions:\s+partition 0, leader 1, replicas: 1, isrs: 1` +
		`\s+topic "orders"` + replicated + `\s*$`)
	r.within("kcat lists the queues", func() error {
		ctx, cancel := context.WithTimeout(r.ctx, hang)
		defer cancel()
		// An empty configuration file keeps kcat from reading the user's.
		out, err := exec.CommandContext(ctx, kcat, "-F", os.DevNull, "-L", "-b", address).Output()
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		if !want.Match(out) {
			return fmt.Errorf("it printed %s", out)
		}
		t.Logf("%s", out)
		return nil
	})
	metrics, err := testbed.Metrics(r.ctx, x.API)
	if metrics[`weida_kafka_requests_total{outcome="answered"}`] == 0 {
		t.Errorf("the metrics count no request: %v, %v", metrics, err)
	}
}

// listenerOf returns the address of a node's Kafka listener.
func (r *rig) listenerOf(x *testbed.Node) (address string) {
	r.t.Helper()
	r.within("the node prints the listener's address", func() error {
		out := x.Output(1 << 20)
		m := regexp.MustCompile(`(?m)^kafka +(127\.0\.0\.1:\d+)\n`).FindStringSubmatch(out)
		if m == nil {
			return fmt.Errorf("it printed %s", out)
		}
		address = m[1]
		return nil
	})
	return address
}
