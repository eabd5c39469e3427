//go:build full

package rabbitapi_test

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker/control"
)

// overfill publishes n messages that a full queue refuses.
func (a app) overfill(queue string, n int) {
	for range n {
		confirm, err := a.ch.PublishWithDeferredConfirm("", queue, true, false, amqp091.Publishing{})
		a.Check(err)
		if confirm.Wait() {
			a.T.Fatal("the queue is not full")
		}
	}
}

func TestRejectedDeliveriesAreCounted(t *testing.T) {
	run(t, 1, func(r rig) {
		a := r.connect("root", "/")
		a.fill("failed", 0, nil)
		a.fill("orders", 74, amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "failed"})
		for _, d := range a.hold("orders", 74) {
			r.Check(d.Reject(false))
		}
		r.Until("all are dead letters", func() bool { return r.Live("orders").DeadLettered == 74 })
		r.ask("root", "GET queues/%2F/orders").has(200, `"deliver_get":74,`, `"ack":0,`)
	})
}

func TestRefusedPublishesCountAndTotalsNeverFall(t *testing.T) {
	run(t, 3, func(r rig) {
		r.addOwner("bank")
		r.do("PUT vhosts/shop")
		a := r.connect("root", "shop")
		a.fill("orders", 2, amqp091.Table{"x-max-length": 2, "x-overflow": "reject-publish"})
		time.Sleep(15 * time.Second)
		a.overfill("orders", 10)
		r.ask("root", "GET queues/shop/orders").has(200, `"publish":12,`).lacks(`"publish_details":{"rate":0}`)
		first := r.Live("shop/orders").Leader
		other := map[string]string{"n1": "n2", "n2": "n3", "n3": "n1"}[first]
		for _, step := range [][2]string{{other, `"publish":13,`}, {first, `"publish":14,`}} {
			_, err := r.Admin(0).TransferLeader(r.Ctx, "queue/shop/orders", step[0], false)
			r.Check(err)
			r.Until("the transfer has ended", func() bool { return r.Live("shop/orders").Leader == step[0] })
			a.overfill("orders", 1)
			r.ask("root", "GET queues/shop/orders").has(200, step[1])
		}
		_, err := a.ch.QueueDelete("orders", false, false, false)
		r.Check(err)
		r.AwaitGone("shop/orders")
		r.ask("root", "GET overview").has(200, `"publish":14,`, `"messages":0,`)
		r.ask("root", "GET vhosts/shop").has(200, `"publish":14,`)
		r.ask("root", "GET vhosts/%2F").has(200, `"publish":0,`)
		r.ask("bank", "GET overview").has(200, `"publish":0,`)
	})
}

func TestNodeIsFoundByAnAgentsName(t *testing.T) {
	run(t, 3, func(r rig) {
		r.ask("root", "GET nodes/rabbit@n2?columns=name").is(`{"name":"n2"}`)
		r.ask("root", "GET healthchecks/node/rabbit@n2").is(`{"status":"ok"}`)
		r.ask("root", "GET nodes/rabbit@elsewhere").has(404)
		req := r.request(2, "root", "GET nodes/rabbit@mq?columns=name")
		req.Host = "mq.test"
		r.send(req).is(`{"name":"n3"}`)
	})
}

// rabbitmqadmin 2 refuses a list in which an item lacks one of these fields.
func TestWhatRabbitmqadmin2Needs(t *testing.T) {
	run(t, 3, func(r rig) {
		a := r.connect("root", "/")
		r.MakeQueue("single", control.QueueSpec{
			Delivery: control.DeliveryPolicy{SingleActiveConsumer: true, AckTimeout: control.Duration(time.Minute)},
		})
		a.fill("plain", 0, nil)
		for _, k := range [][2]string{{"single", "a"}, {"single", "ab"}, {"plain", "c"}} {
			_, err := a.ch.Consume(k[0], k[1], false, k[0] == "plain", false, false, nil)
			r.Check(err)
		}
		r.ask("root", "GET consumers?columns=active,exclusive,consumer_timeout").is(
			`[{"active":true,"exclusive":false,"consumer_timeout":60000},` +
				`{"active":false,"exclusive":false,"consumer_timeout":60000},` +
				`{"active":true,"exclusive":true,"consumer_timeout":0}]`)
		for list, fields := range map[string]string{
			"nodes": "name uptime run_queue processors os_pid fd_total proc_total mem_limit mem_alarm disk_free_alarm " +
				"rates_mode enabled_plugins being_drained",
			"consumers":     "consumer_tag ack_required prefetch_count arguments queue channel_details",
			"feature-flags": "name state desc doc_url stability provided_by",
		} {
			var items []map[string]json.RawMessage
			r.Check(json.Unmarshal([]byte(r.ask("root", "GET "+list).body), &items))
			for field := range strings.FieldsSeq(fields) {
				if value := string(items[len(items)-1][field]); value == "" || value == "null" {
					r.T.Errorf("%s lacks %s", list, field)
				}
			}
		}
	})
}
