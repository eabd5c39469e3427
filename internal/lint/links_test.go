package lint_test

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// brokerClients are the client libraries of the connectors' drivers.
var brokerClients = []string{
	"github.com/rabbitmq/amqp091-go", "github.com/Azure/go-amqp", "github.com/twmb/franz-go/pkg/kgo",
	"github.com/nats-io/nats.go",
}

func dependencies(t *testing.T, patterns ...string) []string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "go", append([]string{"list", "-buildvcs=false", "-deps"}, patterns...)...)
	cmd.Stderr = t.Output()
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	return strings.Fields(string(out))
}

// A program that embeds a node or uses the client does not link the clients of other brokers.
func TestOnlyTheCommandLinksDrivers(t *testing.T) {
	t.Parallel()
	below := slices.DeleteFunc(dependencies(t, "./broker/..."), func(p string) bool {
		return !strings.HasPrefix(p, module+"/broker") || strings.HasPrefix(p, module+"/broker/tests/") ||
			within(strings.TrimPrefix(p, module+"/broker/connector/"), "amqp jetstream kafka rabbitmq")
	})
	command, others := dependencies(t, "./cmd/weida"), dependencies(t, append(below, "./examples/...")...)
	for _, library := range brokerClients {
		if !slices.Contains(command, library) {
			t.Errorf("the command does not link %s", library)
		}
		if slices.Contains(others, library) {
			t.Errorf("package broker, one below it or an example links %s", library)
		}
	}
}
