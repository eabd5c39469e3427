package declare

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"weida/broker/control"
)

// A shell must pass each name to the program as one argument that is no flag.
func TestCommandsAreQuoted(t *testing.T) {
	const odd = `a b'"$HOME;*\`
	queue := &control.QueueSpec{Replicas: 3, Durability: control.Written, Delivery: control.DeliveryPolicy{
		DeadLetterExchange: odd, DeadLetterEmptyKey: true,
	}}
	for _, c := range []struct {
		command command
		want    []string
	}{
		{createQueueCommand("-n", queue), []string{
			"create", "queue", "--replicas", "3", "--durability", "written", "--dead-letter-exchange", odd,
			"--dead-letter-routing-key", "", "--", "-n",
		}},
		{
			createExchangeCommand(odd, control.ExchangeSpec{Type: control.ExchangeTopic, AutoDelete: true}),
			[]string{"create", "exchange", odd, "--type", "topic", "--auto-delete"},
		},
		{
			bindCommand("bind", "exchange/x", control.Binding{Queue: "exchange/q", Key: "#"}),
			[]string{"bind", "exchange/exchange/x", "queue/exchange/q", "--key", "#"},
		},
		{bindCommand("unbind", "x", control.Binding{Exchange: odd}), []string{"unbind", "x", "exchange/" + odd}},
	} {
		out, err := exec.Command("sh", "-c", `weida() { printf '%s\n' "$@"; }; `+c.command.String()).Output()
		if got := strings.Split(strings.TrimSuffix(string(out), "\n"), "\n"); err != nil || !slices.Equal(got, c.want) {
			t.Errorf("a shell reads %v as %q, %v; want %q", c.command, got, err, c.want)
		}
	}
}
