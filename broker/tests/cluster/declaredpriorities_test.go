//go:build full

package cluster_test

import (
	"strconv"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/tests/internal/rig"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// A program written for version 8 may rely on priorities that it has not declared.
func TestUndeclaredPrioritiesFollowTheUpgradeAndTheSetting(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		setting := ""
		configure := func(c *broker.Config) {
			c.AMQP = broker.AMQPListener{Listen: "127.0.0.1:0", Declare: "admin", Guest: true, Priorities: setting}
		}
		restart := func(c *inprocess.Cluster) {
			configure(&c.Configs[0])
			c.Restart(0)
		}
		want := func(c *inprocess.Cluster, queue string, passes bool) {
			t.Helper()
			if got := priorityPasses(c, queue); got != passes {
				t.Errorf("%s with the setting %q: passes=%t", queue, setting, got)
			}
		}
		upgraded := inprocess.Start(t, 1, configure, rig.FoundedAt(8))
		want(upgraded, "old", true)
		restart(upgraded)
		want(upgraded, "new", true)
		fresh := inprocess.Start(t, 1, configure)
		want(fresh, "first", false)

		setting = "declared"
		restart(upgraded)
		want(upgraded, "old", true)
		want(upgraded, "newer", false)
		setting = "always"
		restart(fresh)
		want(fresh, "second", true)
	})
}

// priorityPasses declares a queue without x-max-priority, and reports whether a priority changes its order. The other
// arguments have another spec at version 8.
func priorityPasses(c *inprocess.Cluster, queue string) bool {
	var conn *amqp091.Connection
	c.Until("the listener serves", func() bool {
		var err error
		conn, err = amqp091.DialConfig("amqp://guest:guest@"+c.Nodes[0].AMQPAddr().String(),
			amqp091.Config{Dial: virtual.Dial})
		return err == nil
	})
	defer conn.Close()
	ch, err := conn.Channel()
	c.Check(err)
	_, err = ch.QueueDeclare(queue, true, false, false, false, amqp091.Table{
		"x-max-length": 9, "x-overflow": "reject-publish",
	})
	c.Check(err)
	for priority := range 2 {
		m := amqp091.Publishing{Priority: uint8(priority), Body: []byte(strconv.Itoa(priority))}
		c.Check(ch.Publish("", queue, false, false, m))
	}
	first, _, err := ch.Get(queue, true)
	c.Check(err)
	_, err = ch.QueuePurge(queue, false)
	c.Check(err)
	return string(first.Body) == "1"
}
