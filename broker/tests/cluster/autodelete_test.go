//go:build full

package cluster_test

import (
	"testing"

	"weida/broker"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// A program written for version 8 may cancel its consumer and consume again without a declare.
func TestUpgradedClusterDelaysAutoDelete(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		listen := func(setting string) inprocess.Option {
			return func(c *broker.Config) {
				c.AMQP = broker.AMQPListener{Listen: "127.0.0.1:0", Declare: "admin", Guest: true, AutoDelete: setting}
			}
		}
		c := inprocess.Start(t, 1, rig.FoundedAt(8), listen(""))
		c.MakeQueue("first", control.QueueSpec{})
		for _, setting := range []string{"", "immediate", "delayed"} {
			listen(setting)(&c.Configs[0])
			c.Restart(0)
			if stays := outlivesCancel(c, "new"+setting); stays != (setting != "immediate") {
				t.Errorf("with the setting %q, the queue stays: %t", setting, stays)
			}
		}
	})
}

func outlivesCancel(c *inprocess.Cluster, queue string) bool {
	conn := rig.DialGuest(c, 0)
	defer conn.Close()
	ch, err := conn.Channel()
	c.Check(err)
	_, err = ch.QueueDeclare(queue, false, true, false, false, nil)
	c.Check(err)
	_, err = ch.Consume(queue, "tag", false, false, false, false, nil)
	c.Check(err)
	c.Check(ch.Cancel("tag", false))
	_, err = ch.Consume(queue, "tag", false, false, false, false, nil)
	return err == nil
}
