//go:build system

package rabbitapi

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"weida/fuzz/testbed/tier"
)

// weida runs a command with some input, and returns its output.
func (s server) weida(t *testing.T, input string, args ...string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := s.cluster.Command(t.Context(), args...)
	cmd.Stdin = strings.NewReader(input)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("weida %v: %v\n%s%s", args, err, out, &stderr)
	}
	return string(out)
}

func (s server) awaitWrites(t *testing.T) {
	eventually(t, func() error {
		if status, body := s.exchange(t, "PUT vhosts/team"); status >= http.StatusBadRequest {
			return fmt.Errorf("%d %v", status, body)
		}
		return nil
	})
}

func TestTerraformFindsNoDifference(t *testing.T) {
	tier.Long(t)
	terraform, state := goProgram(t, "terraform"), filepath.Join(t.TempDir(), "state.json")
	apply := func(s server) string {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), terraform, s.loopback, "guest", "guest", state)
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return string(out)
	}
	same := func(s server, after string) {
		t.Helper()
		if out := apply(s); out != "" {
			t.Errorf("after %s:\n%s", after, out)
		}
	}
	const defaults = "kind: QueueDefaults\nmetadata: {name: all}\nspec: {match: '*', queue: {delivery: {maxLength: %d}}}"
	s := startWeida(t)
	s.awaitWrites(t)
	s.weida(t, fmt.Sprintf(defaults, 1000), "apply", "-f", "-")
	if out := apply(s); strings.Count(out, "create") != 11 {
		t.Fatalf("the first run prints:\n%s", out)
	}
	s.exchange(t, `POST exchanges/team/events/publish {"routing_key":"job.1","properties":{},"payload":"kept",`+
		`"payload_encoding":"string"}`)
	same(s, "the first run")
	s.weida(t, fmt.Sprintf(defaults, 500), "apply", "-f", "-")
	s.weida(t, "", "apply-defaults", "--yes")
	same(s, "apply-defaults")
	manifests := s.weida(t, "", "export")
	s.weida(t, manifests, "apply", "-f", "-")
	same(s, "an export and its apply")
	s.weida(t, "kind: Queue\nmetadata: {name: team/lazy}\nspec: {replicas: 3, durability: written}\n---\n"+
		"kind: Exchange\nmetadata: {name: team/events}\nspec: {type: topic, keepOtherBindings: true}",
		"apply", "-f", "-", "--yes")
	same(s, "manifests without the record")
	for _, x := range s.cluster.Nodes {
		must(t, x.Stop())
	}
	must(t, s.cluster.Start(s.cluster.Nodes...))
	s.weida(t, "", "status", "--wait", "healthy")
	same(s, "a restart")

	s.weida(t, "", "delete", "client", user, "--yes") // the next cluster has one of its own
	backup := filepath.Join(t.TempDir(), "backup")
	s.weida(t, "", "backup", "--out", backup)
	restored := startWeida(t)
	restored.weida(t, "", "status", "--wait", "healthy")
	restored.weida(t, "", "restore", backup)
	same(restored, "a restore")
	_, got := restored.exchange(t, `POST queues/team/jobs/get {"count":9,"ackmode":"ack_requeue_false","encoding":"auto"}`)
	if !strings.Contains(fmt.Sprint(got), "payload:kept") {
		t.Errorf("the queue has %v", got)
	}

	rabbit := startRabbitMQ(t)
	rabbit.awaitWrites(t)
	_, file := restored.exchange(t, "GET definitions/team")
	text, err := json.Marshal(file)
	must(t, err)
	if status, body := rabbit.exchange(t, "POST definitions/team "+string(text)); status != http.StatusNoContent {
		t.Errorf("RabbitMQ answers the export with %d %v", status, body)
	}
}

// Terraform's state stays while its queues move to weida by an import.
func TestTerraformKeepsImportedQueues(t *testing.T) {
	tier.Long(t)
	const file = `{"policies":[{"vhost":"team","name":"limits","pattern":"^(?!log|dead)","priority":1,
		"definition":{"message-ttl":3600000,"dead-letter-exchange":"dead","alternate-exchange":"dead"}}],
		"queues":[{"vhost":"team","name":"jobs","arguments":{"x-queue-type":"quorum","x-message-ttl":86400000,
		"x-quorum-initial-group-size":3,"x-delivery-limit":-1,"x-overflow":"drop-head","owner":"billing"}}],
		"exchanges":[{"vhost":"team","name":"events","type":"topic","durable":false,"arguments":{"owner":"billing"}}]}`
	s := startWeida(t)
	s.awaitWrites(t)
	s.weida(t, s.weida(t, file, "import", "rabbitmq", "-"), "apply", "-f", "-")
	state := filepath.Join(t.TempDir(), "state.json")
	out, err := exec.CommandContext(t.Context(), goProgram(t, "terraform"), s.loopback, "guest", "guest", state).Output()
	if err != nil || strings.Contains(string(out), "replace") || strings.Contains(string(out), "queue jobs") {
		t.Errorf("%v\n%s", err, out)
	}
}
