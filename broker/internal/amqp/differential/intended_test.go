package differential

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// intended lists the differences that weida keeps, by their subjects in the manual. It says how the generated sequences
// stay clear of each. Any other difference fails the test.
var intended = []struct{ subject, avoided string }{
	{"prefetch", "a channel changes its prefetch count only while it has no consumer"},
	{"auto-delete queues", "no queue has the flag"},
	{"virtual hosts", "RabbitMQ gets both hosts before the run"},
	{"declares", "all declares of a name state the same arguments, and every exchange is durable"},
	{"unacknowledged messages", "if-empty and reject-publish meet only queues that have none"},
	{"delivery limit", "no queue has the type quorum"},
	{"dead letters", "the dead-letter exchange always reaches a queue, and no message circles without a consumer"},
	{"expiry", "a message's own expiration outlasts the sequence"},
	{"priorities", "messages have priorities only if every queue has an x-max-priority above them"},
	{"lowest limits", "no time to live and no maximum length is 0"},
	{"maximum length", "no message returns to a queue that drops its oldest while that has a consumer"},
	{"transactions", "no queue is deleted while a transaction holds a publish"},
	{"headers exchanges", "no two values of a header have the same text, and no value is empty"},
	{"arguments of bindings", "only the bindings of a headers exchange have any"},
	{"not supported", "no sequence asks for them"},
}

func TestManualListsTheIntendedDifferences(t *testing.T) {
	manual, err := os.ReadFile("../../../../docs/rabbitmq.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(manual), "\n## What is different\n")
	section, _, _ = strings.Cut(section, "\n#")
	var listed, want []string
	for line := range strings.Lines(section) {
		if cells := strings.Split(line, "|"); len(cells) > 2 && strings.HasPrefix(line, "| ") {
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
