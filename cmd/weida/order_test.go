package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rabbitmq/amqp091-go"

	"weida/cmd/weida/internal/exit"
	"weida/fuzz/testbed/tier"
)

// A run meets groupMessages while a consumer makes room, and is repeated until it succeeds.
func TestPubKeepsTheOrderOfAGroup(t *testing.T) {
	tier.System(t)
	t.Parallel()
	s := newSite(t)
	s.run(0, "", "init --out c n1="+s.address())
	s.serve("c/n1", "")
	s.run(0, "", "status --wait healthy")
	s.run(0, "", "create queue q --group-concurrency 1 --group-messages 40 --wait")
	var lines strings.Builder
	const count = 120
	for i := range count {
		fmt.Fprintf(&lines, "%d %s\n", i, strings.Repeat(".", 4000))
	}
	pub := "pub q --group g --idempotency-key run --rate 2000 --lines " + s.write("lines", lines.String())
	s.run(exit.Refused, "groupMessages", pub)
	consumed := make(chan string)
	go func() {
		_, out, _ := s.streams("sub", "q", "--count", fmt.Sprint(count))
		consumed <- out
	}()
	s.await("the run succeeds", func() (string, bool) {
		status, out := s.try(strings.Fields(pub)...)
		return out, status == 0
	})
	if got := <-consumed; got != lines.String() {
		t.Errorf("the lines came as %q", strings.Fields(strings.ReplaceAll(got, ".", "")))
	}
}

// A consumer without acks gets the next message of a group at once.
func TestDescribeNamesAConsumerWithoutAcks(t *testing.T) {
	tier.System(t)
	t.Parallel()
	s := newSite(t)
	s.run(0, "", "init --no-https --out c n1="+s.address())
	address := s.address()
	s.write("c/n1/node.yaml", s.text("c/n1/node.yaml")+fmt.Sprintf("amqp: {listen: '%s', guest: true}\n", address))
	s.serve("c/n1", "")
	s.awaitNewestVersion()
	s.run(0, "", "create queue q --group-concurrency 1 --wait")
	conn, err := amqp091.Dial("amqp://guest:guest@" + address)
	s.check(err)
	defer func() { s.check(conn.Close()) }()
	ch, err := conn.Channel()
	s.check(err)
	const warning = "without acks"
	_, err = ch.Consume("q", "careful", false, false, false, false, nil)
	if s.check(err); strings.Contains(s.run(0, "1 consumers now", "describe queue q"), warning) {
		t.Error("a consumer with acks is named")
	}
	_, err = ch.Consume("q", "hasty", true, false, false, false, nil)
	s.check(err)
	s.run(0, "the consumer hasty of guest takes messages "+warning, "describe queue q")
}
