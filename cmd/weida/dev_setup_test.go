package main

import (
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/internal/testbed/tier"
)

func TestDevForAnApplication(t *testing.T) {
	tier.System(t)
	t.Parallel()
	s := newSite(t)
	s.run(1, "needs --password", "dev --amqp 0.0.0.0:5672")
	s.run(1, "has no login", "dev --listen 0.0.0.0:7443 --password secret")
	s.run(1, "HOST:PORT", "dev --amqp 5672")
	s.run(1, "missing.yaml", "dev --apply missing.yaml")
	s.absent("weida-dev")

	listen, amqp := s.address(), s.address()
	s.write("jobs.yaml", "{kind: Queue, metadata: {name: jobs}, spec: {}}\n")
	n := stoppedNode(t, s.dir, "WEIDA_DEV_NODES=1", "WEIDA_DEV_AMQP="+amqp, "WEIDA_DEV_PASSWORD=unused")
	for i, password := range []string{"first", "second"} {
		s.check(n.start("dev", "--listen", listen, "--password", password, "--apply", "jobs.yaml"))
		if out := n.output(); !strings.Contains(out, "ready at "+listen) || strings.Contains(out, password+"@") {
			t.Errorf("dev prints\n%s", out)
		}
		if _, err := amqp091.Dial("amqp://app:unused@" + amqp); err == nil {
			t.Error("the variable has won over the flag")
		}
		conn, err := amqp091.Dial("amqp://app:" + password + "@" + amqp)
		s.check(err)
		ch, err := conn.Channel()
		s.check(err)
		if q, err := ch.QueueDeclarePassive("jobs", true, false, false, false, nil); err != nil || q.Messages != i {
			t.Fatalf("start %d: %+v, %v", i+1, q, err)
		}
		s.check(conn.Close())
		s.run(0, "", "pub jobs hello --context weida-dev/context.yaml")
		s.check(n.stop())
	}
}
