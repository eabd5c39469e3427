package main

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/cmd/weida/internal/nodefile"
	"weida/fuzz/testbed/tier"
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

const devManifests = `{kind: Queue, metadata: {name: jobs}, spec: {}}
---
{kind: Exchange, metadata: {name: events}, spec: {type: topic, bindings: [{queue: jobs, key: job}]}}
`

// An application that connects as soon as it can finds its login and its bindings. A later start removes nothing.
func TestDevSetUpComesFirstAndOnlyAdds(t *testing.T) {
	tier.System(t)
	t.Parallel()
	for _, nodes := range []string{"1", "3"} {
		t.Run(nodes, func(t *testing.T) {
			t.Parallel()
			s := newSite(t)
			const with = " --context weida-dev/context.yaml"
			s.write("app.yaml", devManifests)
			n := stoppedNode(t, s.dir, "WEIDA_DEV_NODES="+nodes)
			for start, password := range []string{"first", "second"} {
				published := make(chan error, 1)
				go func() { published <- publishAtOnce(t.Context(), s.path("weida-dev/n"+nodes+".yaml"), password) }()
				s.check(n.start("dev", "--user", "guest", "--password", password, "--apply", "app.yaml"))
				s.check(<-published)
				if start == 0 {
					s.run(0, "", "bind events demo --key added"+with)
					s.run(0, "", "client token add guest extra"+with)
				}
				s.run(0, "demo", "route events added"+with)
				s.run(0, "extra", "describe client guest"+with)
				s.check(n.stop())
			}
		})
	}
}

// publishAtOnce logs in as soon as the AMQP port of a node file is open, and publishes a message that must be routed.
func publishAtOnce(ctx context.Context, nodeFile, password string) error {
	var f nodefile.File
	for ; ctx.Err() == nil; time.Sleep(5 * time.Millisecond) {
		if nodefile.Read(nodeFile, &f) != nil || f.AMQP == nil {
			continue
		}
		if conn, err := net.Dial("tcp", f.AMQP.Listen); err == nil {
			conn.Close()
			break
		}
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	conn, err := amqp091.Dial("amqp://guest:" + password + "@" + f.AMQP.Listen)
	if err != nil {
		return err
	}
	defer conn.Close()
	if _, err := amqp091.Dial("amqp://guest:guest@" + f.AMQP.Listen); err == nil {
		return errors.New("the password guest works")
	}
	ch, err := conn.Channel()
	if err != nil {
		return err
	}
	returned := ch.NotifyReturn(make(chan amqp091.Return, 1))
	if err := ch.Confirm(false); err != nil {
		return err
	}
	confirm, err := ch.PublishWithDeferredConfirm("events", "job", true, false, amqp091.Publishing{})
	if err == nil && (!confirm.Wait() || len(returned) > 0) {
		err = errors.New("the message has reached no queue")
	}
	return err
}

func TestDevNamesAQueueWithTooManyReplicas(t *testing.T) {
	tier.System(t)
	t.Parallel()
	s := newSite(t)
	s.write("jobs.yaml", "{kind: Queue, metadata: {name: jobs}, spec: {replicas: 3}}\n")
	s.run(1, "queue/jobs has 3 replicas, which need 3 nodes, and dev runs 1", "dev --nodes 1 --apply jobs.yaml")
	s.absent("weida-dev")
}
