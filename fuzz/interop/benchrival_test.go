//go:build system

package interop

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"weida/fuzz/testbed/tier"
)

// benchArgs are those of a short run of `weida bench`, with four points for each broker.
func benchArgs(rivalURL string) []string {
	return append(strings.Fields("bench --queues 1,3 --consume=both --warm-up 0 --duration 100ms --rival"), rivalURL)
}

// benchRival measures a rival, and checks its points and what is said of its confirm.
func (r *rig) benchRival(url, name, confirm string) {
	r.t.Helper()
	var progress strings.Builder
	plot := filepath.Join(r.t.TempDir(), "rates.svg")
	cmd := r.Command(r.ctx, append(benchArgs(url), "-o", "json", "--plot", plot)...)
	cmd.Stderr = &progress
	out, err := cmd.Output()
	if err != nil {
		r.t.Fatalf("%v\n%s%s", err, &progress, out)
	}
	var report struct {
		Brokers []struct{ Name, Confirm string }
		Points  []struct {
			Broker    string
			PerSecond float64
		}
	}
	r.must(json.Unmarshal(out, &report))
	measured := 0
	for _, p := range report.Points {
		if p.Broker == name && p.PerSecond > 0 {
			measured++
		}
	}
	if measured != 4 || len(report.Brokers) != 2 || !strings.Contains(report.Brokers[1].Confirm, confirm) {
		r.t.Errorf("the report is %s", out)
	}
	if image, err := os.ReadFile(plot); err != nil || strings.Count(string(image), ", 1 replica<") != 1 ||
		strings.Count(string(image), ", 3 replicas<") != 1 {
		r.t.Errorf("the plot does not give weida three replicas and its rival one: %v\n%s", err, image)
	}
	if said := progress.String() + string(out); strings.Contains(said, password) {
		r.t.Errorf("the password is in:\n%s", said)
	}
}

func TestBenchMeasuresJetStream(t *testing.T) {
	tier.System(t)
	t.Parallel()
	j, r := newJetStream(t), newRig(t, 3)
	// A leaf node has the name of a cluster, and is none.
	hub := natsAddr(t)
	newNATSServer(t, fmt.Sprintf("leafnodes { listen: %q }", hub))
	j.servers[0].end(syscall.SIGKILL)
	j.servers[0] = newNATSServer(t, fmt.Sprintf("%s\nleafnodes { remotes: [{url: \"nats://%s\"}] }", natsLogin, hub))
	r.must(j.ask(r.ctx, func(ctx context.Context, api jetstream.JetStream) error {
		_, err := api.CreateStream(ctx, jetstream.StreamConfig{Name: "weida-bench-mine"})
		return err
	}))
	r.benchRival("nats://"+user+":"+password+"@"+j.Addr(), "jetstream", "flushed only with sync_interval: always")
	var left []string
	r.must(j.ask(r.ctx, func(ctx context.Context, api jetstream.JetStream) error {
		left = nil
		names := api.StreamNames(ctx)
		for name := range names.Name() {
			left = append(left, name)
		}
		return names.Err()
	}))
	if !slices.Equal(left, []string{"weida-bench-mine"}) {
		t.Errorf("the streams are %v", left)
	}
}

// It has a server of its own, because it raises a memory alarm.
func TestBenchMeasuresRabbitMQ(t *testing.T) {
	tier.Long(t)
	server, r := startRabbitCluster(t, 1)[0], newRig(t, 3)
	url := "amqp://" + user + ":" + password + "@" + server.Addr
	r.must(server.Declare("weida-bench-mine", "quorum"))
	onlyOthers := func(when string) {
		t.Helper()
		out, err := server.Control("list_queues", "--silent", "name")
		r.must(err)
		if left := strings.Fields(string(out)); !slices.Equal(left, []string{"weida-bench-mine"}) {
			t.Errorf("%s, the queues are %v", when, left)
		}
	}
	_, err := server.Control("eval", "application:set_env(rabbit, channel_max, 2).")
	r.must(err)
	r.benchRival(url, "rabbitmq", "a majority of the quorum queue's members has flushed the message; it has 1")
	onlyOthers("after a run")

	_, err = server.Control("set_policy", "all", ".*",
		`{"max-length":1000000,"message-ttl":0,"dead-letter-exchange":"","dead-letter-routing-key":"weida-bench-mine"}`)
	r.must(err)
	_, err = server.Control("set_policy", "--priority", "1", "mine", "mine$", `{"max-length":1000000}`)
	r.must(err)
	if out, err := r.try(benchArgs(url)...); err == nil || !strings.Contains(out, "a policy may limit them") {
		t.Errorf("under a policy that drops messages, the run ends with %v:\n%s", err, out)
	}
	held, err := server.Control("eval", `rabbit_amqqueue:info(hd(rabbit_amqqueue:list()), [messages_ready]).`)
	r.must(err)
	if !strings.Contains(string(held), "{messages_ready,0}") {
		t.Errorf("the user's queue has %s", held)
	}
	_, err = server.Control("clear_policy", "all")
	r.must(err)

	_, err = server.Control("set_vm_memory_high_watermark", "0.00001")
	r.must(err)
	out, err := r.try(benchArgs(url)...)
	if err == nil || !strings.Contains(out, "has blocked the publishes for 15s: low on memory") {
		t.Errorf("with a memory alarm, the run ends with %v:\n%s", err, out)
	}
	if strings.Count(out, " weida ") < 4 {
		t.Errorf("weida's own points are missing from:\n%s", out)
	}
	onlyOthers("after a blocked run")
}
