//go:build system

package differential

import (
	"os"
	"slices"
	"strings"
	"testing"

	"weida/fuzz/testbed/tier"
)

// intended lists the differences that weida keeps, by their subjects in the manual. It says how the generated tests
// stay clear of each. Any other difference fails the test.
var intended = []struct{ subject, avoided string }{
	{"prefetch", "a channel with consumers changes its prefetch count only just before a consume"},
	{"single active consumer", "only classic queues have one"},
	{"auto-delete queues", "their messages need no ack, and the test deletes one whose consumer has had an exception"},
	{"expiring queues", "x-expires ends after the messages have left"},
	{"virtual hosts", "RabbitMQ gets both hosts before the run"},
	{"declares", "all declares of a name state the same arguments, and every exchange is durable"},
	{"unacknowledged messages", "if-empty meets only queues that have none"},
	{"quorum queues", "no queue has that type"},
	{"retention of streams", "no stream reaches a limit"},
	{"readers of streams", "each message is confirmed before the next"},
	{"counts of streams", "they are not compared, and no deletion has a condition"},
	{"dead letters", "the dead-letter exchange always reaches a queue, and no message circles without a consumer"},
	{"delayed exchanges", "no exchange is delayed"},
	{"expiry", "a message's own expiration outlasts the sequence"},
	{"maximum length", "no message returns to a full queue that has a consumer, and only weida must deliver a burst"},
	{"transactions", "no queue is deleted while a transaction holds a publish"},
	{"values of bindings", "bindings have only strings, numbers and booleans, each number in one width"},
	{"stalled clients", "a requester that reads again has less than the bound waiting, and bursts are smaller"},
	{"hashing", "each queue is bound with one weight"},
	{"upgraded clusters", "the cluster is new"},
}

func TestManualListsTheIntendedDifferences(t *testing.T) {
	tier.System(t)
	manual, err := os.ReadFile("../../../../docs/rabbitmq.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(manual), "\n## What is different\n")
	section, _, _ = strings.Cut(section, "\n#")
	var listed, want []string
	for line := range strings.Lines(section) {
		if cells := strings.Split(line, "|"); len(cells) > 2 && strings.HasPrefix(line, "| ") {
			if len(cells) < 5 || strings.TrimSpace(cells[3]) == "" {
				t.Errorf("the row %q gives no reason", cells[1])
			}
			listed = append(listed, strings.TrimSpace(cells[1]))
		}
	}
	for _, d := range intended {
		want = append(want, d.subject)
	}
	if len(listed) == 0 || !slices.Equal(listed[1:], want) {
		t.Errorf("the manual's table has the subjects %q, want a heading and %q", listed, want)
	}
}
