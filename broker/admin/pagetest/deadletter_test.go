//go:build system

package pagetest

import (
	"net/url"
	"testing"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/fuzz/testbed/tier"
)

// The view of a queue says why its dead letters wait, and an edit keeps its virtual host.
func TestBrowserDeadLetterExchange(t *testing.T) {
	tier.System(t)
	t.Parallel()
	const host = "shop" + markup
	cluster := newCluster(t, 1, true)
	cluster.MakeExchange("dead", control.ExchangeDirect)
	cluster.MakeQueue(host+"/jobs", control.QueueSpec{
		VirtualHost: host, Delivery: control.DeliveryPolicy{DeadLetterExchange: "dead"},
	})
	cluster.publish(host+"/jobs", "shop", client.Message{Bytes: []byte("job"), TTL: time.Millisecond})

	c := &console{cluster: cluster, tab: openTab(t, cluster.url+"#/queues/"+url.PathEscape(host+"/jobs"))}
	c.shows("#policy", "Dead-letter exchange dead", "AMQP virtual host "+host)
	c.shows("#dead-summary", "1 waiting", `the routing key "jobs"`, "reaches no queue; bind one")
	c.open(action("edit"), "Edit queue")
	c.set("spec.delivery.maxAttempts", "5")
	c.submit("Saved")
	if spec := c.Queue(host + "/jobs").Spec; spec.VirtualHost != host || spec.Delivery.MaxAttempts != 5 {
		t.Errorf("the spec is %+v", spec)
	}
}
