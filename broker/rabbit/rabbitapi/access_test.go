//go:build full

package rabbitapi_test

import (
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/control"
	"weida/broker/control/clusterid"
)

// logged fails the test unless the log has n lines that match.
func (r rig) logged(n int, pattern string) {
	r.T.Helper()
	if lines := regexp.MustCompile("(?m)^.*"+pattern+".*$").FindAllString(r.log.String(), -1); len(lines) != n {
		r.T.Errorf("the log has %d lines with %s, want %d:\n%s", len(lines), pattern, n, r.log)
	}
}

func TestLimitedClientSeesNothingOfAnother(t *testing.T) {
	run(t, 1, func(r rig) {
		for name, n := range map[string]int{"shop": 2, "bank": 7} {
			r.addOwner(name)
			a := r.connect(name, name)
			a.fill(name+"-jobs", n, nil)
			r.Check(a.ch.ExchangeDeclare(name+"-events", "topic", true, false, false, false, nil))
			r.Check(a.ch.QueueBind(name+"-jobs", "#", name+"-events", false, nil))
			a.hold(name+"-jobs", 1)
		}
		r.Bind("shop/shop-events", control.Binding{Queue: "bank/bank-jobs", Key: "copy"})
		r.addClient("monitor", control.ClientSpec{Role: control.ViewerRole})
		for _, list := range []string{"queues", "exchanges", "bindings", "connections", "consumers", "vhosts"} {
			r.ask("shop", "GET "+list).has(200, "shop").lacks("bank")
			r.ask("monitor", "GET "+list).has(200, "shop", "bank")
		}
		r.ask("shop", "GET exchanges/shop/shop-events/bindings/source").has(200, "shop-jobs").lacks("bank")
		for _, list := range []string{"queues/bank", "bindings/bank", "consumers/bank", "vhosts/bank/connections"} {
			r.ask("shop", "GET "+list).is(`[]`)
		}
		r.ask("shop", "GET vhosts/bank").has(200, `"messages":0,`)
		r.ask("shop", "GET queues?page=1").has(200, `"total_count":1,`)
		r.ask("shop", "GET overview").has(200, `"messages":2,`, `"queues":1,`, `"consumers":1,"connections":1,"channels":1`)
		r.ask("monitor", "GET overview").has(200, `"messages":9,`, `"consumers":2,"connections":2`)
		for _, request := range []string{
			"GET queues/bank/bank-jobs", "GET queues/bank/absent", "GET queues/%2F/bank%2Fbank-jobs", "GET nodes",
			"GET queues/bank/bank-jobs/bindings", "GET exchanges/bank/bank-events", "GET nodes/n1",
			"GET exchanges/bank/bank-events/bindings/source", "DELETE queues/bank/bank-jobs/contents",
		} {
			r.ask("shop", request).has(403, "not_authorized")
		}
		r.logged(9, `who="client shop.*result=denied`)
		r.ask("shop", "GET whoami").is(`{"name":"shop","tags":["management"]}`)

		r.ask("monitor", "DELETE queues/shop/shop-jobs/contents").has(403)
		r.ask("shop", "DELETE queues/shop/absent/contents").has(404)
		r.ask("shop", "DELETE queues/shop/shop-jobs/contents").has(204)
		r.logged(1, `who="client shop.*verb=purge name=shop/shop-jobs count=1 result=done`)
		r.ask("root", "GET queues?name=jobs&columns=name,messages_ready").
			is(`[{"name":"bank-jobs","messages_ready":6},{"name":"shop-jobs","messages_ready":0}]`)

		r.Change(control.Mutation{Verb: control.Delete, Kind: control.KindClient, Name: "monitor"})
		r.Until("the token is refused", func() bool { return r.ask("monitor", "GET whoami").status == 401 })
	})
}

func TestCloseConnection(t *testing.T) {
	run(t, 3, func(r rig) {
		r.addOwner("shop")
		r.addOwner("bank")
		r.addClient("monitor", control.ClientSpec{Role: control.ViewerRole})
		a, other := r.connect("shop", "shop"), r.connect("shop", "shop")
		a.fill("jobs", 2, nil)
		a.hold("jobs", 2)
		ended := a.conn.NotifyClose(make(chan *amqp091.Error, 1))
		name := a.conn.LocalAddr().String() + " -> n1"
		path := "connections/" + url.PathEscape(name)
		r.Until("all nodes answer", func() bool { return r.ask("bank", "GET "+path).status == 404 })
		r.ask("shop", "GET "+path).has(200, name)
		r.ask("bank", "DELETE "+path).has(404)
		r.ask("monitor", "DELETE "+path).has(403)

		req := r.request(2, "root", "DELETE "+path)
		req.Header.Set("X-Reason", "it hangs")
		r.send(req).has(204)
		if e := <-ended; e == nil || e.Code != amqp091.ConnectionForced || !strings.Contains(e.Reason, "it hangs") {
			r.T.Errorf("the client got %v", e)
		}
		r.logged(1, `who="client root.*verb=close.*result=done`)
		r.Until("the messages have returned", func() bool {
			return r.ask("root", "GET queues/shop/jobs?columns=messages_ready").body == `{"messages_ready":2}`
		})
		r.Until("the connection is gone", func() bool { return r.ask("root", "GET "+path).status == 404 })
		other.fill("jobs", 1, nil)
	})
}

func TestConnectionsOfAUser(t *testing.T) {
	run(t, 1, func(r rig) {
		r.addOwner("shop")
		r.addOwner("bank")
		r.addClient("monitor", control.ClientSpec{Role: control.ViewerRole})
		const path = "connections/username/shop"
		bank := r.connect("bank", "bank")
		first, second := r.connect("shop", "shop"), r.connect("shop", "shop")
		r.ask("monitor", "GET "+path).has(200, first.conn.LocalAddr().String(), second.conn.LocalAddr().String(),
			`"vhost":"shop","user":"shop","node":"n1"}`)
		r.ask("bank", "GET "+path).is(`[]`)
		r.ask("shop", "DELETE "+path).has(403)
		r.ask("bank", "DELETE "+path).has(403)
		r.ask("monitor", "DELETE "+path).has(403)
		ended := second.conn.NotifyClose(make(chan *amqp091.Error, 1))
		req := r.request(0, "root", "DELETE "+path)
		req.Header.Set("X-Reason", "it hangs")
		r.send(req).has(204)
		r.Until("the client is told", second.conn.IsClosed)
		if e := <-ended; e == nil || !strings.Contains(e.Reason, "it hangs") {
			r.T.Errorf("the client got %v", e)
		}
		r.Until("both are gone", func() bool { return r.ask("root", "GET "+path).body == `[]` })
		r.logged(2, `who="client root.*verb=close.*result=done`)
		r.logged(3, `request="DELETE /api/connections/username.*result=denied`)
		r.ask("root", "DELETE connections/username/absent").has(204)
		bank.fill("jobs", 1, nil)
	})
}

func TestLoginAndOrigin(t *testing.T) {
	run(t, 1, func(r rig) {
		r.connect("root", "/").fill("orders", 1, nil)
		const purge = "DELETE queues/%2F/orders/contents"
		changed := func(line string, change func(*http.Request)) answer {
			req := r.request(0, "root", line)
			change(req)
			return r.send(req)
		}
		for _, change := range []func(*http.Request){
			func(req *http.Request) { req.Header.Del("Authorization") },
			func(req *http.Request) { req.SetBasicAuth("root", "wrong") },
			func(req *http.Request) { req.SetBasicAuth("other", tokenOf("root")) },
			func(req *http.Request) { req.SetBasicAuth("guest", "guest") },
		} {
			a := changed(purge, change).has(401, "not_authorized")
			if a.header.Get("WWW-Authenticate") != `Basic realm="RabbitMQ Management"` {
				r.T.Errorf("the header is %v", a.header)
			}
		}
		r.logged(4, `request="DELETE /api/.*result=denied`)
		r.logged(0, tokenOf("root"))
		changed("GET x", func(req *http.Request) { req.URL.Path = "/v1/queues" }).has(401, "Bearer")

		header := func(name, value string) func(*http.Request) {
			return func(req *http.Request) { req.Header.Set(name, value) }
		}
		for _, line := range []string{"GET queues", purge} {
			changed(line, header("Origin", "https://other.test")).has(403, "another site")
			changed(line, header("Sec-Fetch-Site", "same-site")).has(403, "another site")
		}
		changed(purge, header("Sec-Fetch-Site", "same-origin")).has(403, "a web page may not")
		changed("GET queues", header("Sec-Fetch-Site", "none")).has(200)

		loopback := func(req *http.Request) {
			req.URL.Scheme, req.URL.Host, req.Host = "http", r.Nodes[0].AdminAddr().String(), "localhost"
			req.SetBasicAuth("guest", "guest")
		}
		changed("GET whoami", loopback).is(`{"name":"guest","tags":["administrator"]}`)
		changed(purge, func(req *http.Request) { loopback(req); req.Host = "other.test" }).has(403, "loopback")

		r.ask("root", "GET queues/%2F/orders/contents").has(404)
		r.ask("root", "DELETE parameters/shovel/%2F/orders").has(405, "weida apply")
		r.ask("root", "POST rebalance/queues").has(405, "weida cluster rebalance")
		r.ask("root", "GET shovels").has(404, "weida get connectors")
		r.ask("root", "GET ").has(404, "weida --help")
		r.ask("root", "GET queues/%2F/orders?columns=messages").is(`{"messages":1}`)
	})
}

// The queues of such a cluster are missing or partly filled, and its clients are not known yet.
func TestClusterThatIsBeingRestoredGivesNoCount(t *testing.T) {
	id := clusterid.Successor(clusterid.ID{}, time.Now())
	run(t, 3, func(r rig) {
		r.MakeQueue("orders", control.QueueSpec{Replicas: 3})
		r.ask("root", "GET queues/%2F/orders").has(503, "being restored")
		r.ask("unknown", "GET queues").has(503, "being restored")
	}, func(c *broker.Config) { c.Cluster = id.String() })
}

func TestNodeWithoutTheSettingNamesIt(t *testing.T) {
	run(t, 1, func(r rig) { r.ask("root", "GET overview").has(404, "rabbitmqAPI: true") },
		func(c *broker.Config) { c.RabbitMQAPI = false })
}
