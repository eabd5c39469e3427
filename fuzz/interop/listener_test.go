package interop

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"weida/broker/control"
)

// kcat lists the queues through the only node that has a Kafka listener, also those that other nodes lead.
func TestKafkaListenerKcat(t *testing.T) {
	t.Parallel()
	kcat, err := exec.LookPath("kcat")
	if err != nil && os.Getenv("WEIDA_INTEROP") != "1" {
		t.Skip("kcat is not installed")
	}
	if err != nil {
		t.Fatal(err)
	}
	r := newRig(t, 3)
	r.createQueue("audit", control.QueueSpec{})
	r.createQueue("orders", control.QueueSpec{Replicas: 3})

	x := r.Nodes[2]
	path := filepath.Join(r.Dir, x.Name+".yaml")
	file, err := os.ReadFile(path)
	r.must(err)
	r.must(os.WriteFile(path, append(file, "kafka:\n  listen: 127.0.0.1:0\n"...), 0o600))
	r.must(x.Kill())
	r.must(r.Start(x))
	var address string
	r.within("the node prints the listener's address", func() error {
		out := x.Output(1 << 20)
		m := regexp.MustCompile(`(?m)^kafka +(127\.0\.0\.1:\d+)\n`).FindStringSubmatch(out)
		if m == nil {
			return fmt.Errorf("it printed %s", out)
		}
		address = m[1]
		return nil
	})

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
	a, err := x.Ask(r.ctx, http.MethodGet, "/metrics", nil)
	r.must(err)
	if !regexp.MustCompile(`(?m)^weida_kafka_requests_total\{outcome="answered"\} [1-9]`).Match(a.Body) {
		t.Errorf("the metrics count no request:\n%s", a.Body)
	}
}
