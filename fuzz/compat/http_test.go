//go:build full

package compat

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"
)

// answer is the status and the body of an HTTP response.
type answer struct {
	status int
	body   []byte
}

func request(ctx context.Context, c *http.Client, method, url string, header http.Header, body string) (answer, error) {
	req, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return answer{}, err
	}
	req.Header = header
	r, err := c.Do(req)
	if err != nil {
		return answer{}, err
	}
	defer r.Body.Close()
	data, err := io.ReadAll(r.Body)
	return answer{r.StatusCode, data}, err
}

// send sends a request to the node's loopback port. A message that it publishes gets the header "trace".
func (n *node) send(ctx context.Context, method, path, body string) (answer, error) {
	header := http.Header{"X-Weida": {"1"}, "Weida-Header-Trace": {"4bf9"}}
	return request(ctx, httpClient, method, "http://"+n.address+path, header, body)
}

// postJSON sends a POST that must end with 200, and decodes its answer.
func postJSON[T any](ctx context.Context, n *node, path, body string) (v T, err error) {
	a, err := n.send(ctx, http.MethodPost, path, body)
	if err != nil {
		return v, err
	}
	if a.status != http.StatusOK {
		return v, fmt.Errorf("POST %s to %s: %d %s", path, n.name, a.status, a.body)
	}
	err = json.Unmarshal(a.body, &v)
	return v, err
}

// tlsClient returns a client that trusts the nodes' api ports.
func (c *cluster) tlsClient() *http.Client {
	c.t.Helper()
	roots := x509.NewCertPool()
	if pem := c.run(currentBinary(c.t), "client", "ca"); !roots.AppendCertsFromPEM([]byte(pem)) {
		c.t.Fatalf("client ca printed %q", pem)
	}
	transport := &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: roots}}
	return &http.Client{Transport: transport, Timeout: waitMax}
}

// httpSession is a program's use of the message routes. RECEIPTn stands for the nth receipt that it has received.
var httpSession = []session{{deliveryVersion, []string{
	"POST /v1/queues/web/messages?want=replicated:2:flushed&producer=till&seq=1 hello",
	"POST /v1/queues/web/messages?producer=till&seq=1 hello",
	"POST /v1/queues/web/messages?producer=till&seq=1 another body",
	`POST /v1/queues/web/messages/batch?producer=till&seq=2 {"messages": [{"body": "one", "headers": {"k": "v"}}, ` +
		`{"bodyBase64": "/wAB", "ttl": "1h"}, {"body": "three"}, {"body": "later", "delay": "1h"}]}`,
	`POST /v1/queues/web/messages/batch {"messages": [{"body": "one", "delay": "soon"}]}`,
	"POST /v1/queues/web/messages?want=replicated:5 hello",
	"POST /v1/queues/absent/messages hello",
	"GET /v1/queues/web/messages?from=1&count=4&maxBodyBytes=4",
	"POST /v1/queues/web/messages/receive?max=4&wait=20s&ackTimeout=1m",
	`POST /v1/queues/web/messages/settle {"settlements": [{"receipt": "RECEIPT0", "verb": "extend", "ackTimeout": "2m"}]}`,
	`POST /v1/queues/web/messages/settle {"settlements": [{"receipt": "RECEIPT0", "verb": "accept"}, ` +
		`{"receipt": "RECEIPT1", "verb": "reject"}, {"receipt": "RECEIPT2", "verb": "release", "delay": "1h"}]}`,
	`POST /v1/queues/web/messages/settle {"settlements": [{"receipt": "RECEIPT2", "verb": "accept"}]}`,
	"POST /v1/queues/web/messages/receive",
	"GET /v1/queues/web/subscriptions",
	"GET /v1/queues/web/producers",
	"DELETE /v1/queues/web/producers?id=till",
}}, {routingVersion, []string{
	"GET /v1/members",
	`POST /v1/queues/web/messages/batch {"messages": [{"body": "keyed", "idempotencyKey": "k", "priority": 3}]}`,
	`POST /v1/queues/web/messages/batch {"messages": [{"body": "keyed", "idempotencyKey": "k", "priority": 3}, ` +
		`{"body": "other", "idempotencyKey": "k"}]}`,
	"POST /v1/queues/web/messages/receive?wait=20s",
	`POST /v1/queues/web/messages/settle {"settlements": [{"receipt": "RECEIPT4", "verb": "withdraw"}]}`,
	"POST /v1/exchanges/events/messages?routingKey=order.eu.paid&priority=1 hello",
	"POST /v1/exchanges/events/messages?routingKey=nowhere hello",
	"POST /v1/exchanges/absent/messages hello",
	`POST /v1/exchanges/events/messages/batch {"messages": [{"body": "one", "routingKey": "order.us.paid"}]}`,
	`POST /v1/exchanges/events/key-window {"routingKeys": ["order.eu.paid"]}`,
	"POST /v1/queues/paid/messages/receive?wait=20s",
	"GET /v1/exchanges/events/bindings",
	"GET /v1/exchanges/events/route?key=order.eu.paid",
}}, {groupsVersion, []string{
	"POST /v1/queues/turns/messages?group=b&priority=200 hello",
	`POST /v1/queues/turns/messages/batch {"messages": [{"body": "two", "group": "b"}, {"body": "full", "group": "b"}]}`,
	"POST /v1/queues/recent/messages?group=b hello",
	"POST /v1/queues/turns/messages/receive?wait=20s",
	`POST /v1/queues/turns/messages/settle {"settlements": [{"receipt": "RECEIPT6", "verb": "release", ` +
		`"delay": "1h", "error": "no route to host"}]}`,
	"GET /v1/queues/turns/messages",
}}, {historyVersion, []string{
	"GET /v1/queues/team/history?from=first&count=2",
	"GET /v1/queues/team/history?from=0",
	"GET /v1/queues/team/history?from=1h",
	"GET /v1/queues/team-mail/history",
	"GET /v1/queues/team/readers",
	"GET /v1/queues/team/readers/absent",
	"POST /v1/queues/team/messages/receive",
}}}

// listHTTPSession runs httpSession through a follower of its queue, and lists the statuses and the JSON of the answers.
func listHTTPSession(c *cluster, f facts, bin string, r *release) {
	c.run(bin, "create", "queue", "web", "--replicas", "3", "--wait")
	c.awaitPreferredLeaders("web")
	through := c.nodes[0]
	if g, err := through.group("web"); err == nil && g.Role == "leader" {
		through = c.nodes[1]
	}
	var receipts []string // pairs for strings.NewReplacer
	for _, line := range commandsOf(httpSession, r) {
		method, rest, _ := strings.Cut(strings.NewReplacer(receipts...).Replace(line), " ")
		path, body, _ := strings.Cut(rest, " ")
		a, err := through.send(bounded(c.t), method, path, body)
		must(c.t, err)
		f.add("http %s: status %d", line, a.status)
		listJSON(c.t, f, "http "+line, a.body)
		var received struct{ Messages []struct{ Receipt string } }
		must(c.t, json.Unmarshal(a.body, &received))
		for _, m := range received.Messages {
			if m.Receipt != "" {
				receipts = append(receipts, fmt.Sprintf("RECEIPT%d", len(receipts)/2), m.Receipt)
			}
		}
	}
}

// eachNode returns a function that returns the nodes in turn.
func (l *load) eachNode() func() *node {
	turn := 0
	return func() *node {
		turn++
		return l.c.nodes[turn%len(l.c.nodes)]
	}
}

// publishOverHTTP starts a publisher that sends each request to another node, and repeats it until it ends with 200.
func (l *load) publishOverHTTP(q *ledger) {
	const producer = "http"
	w, next := l.newWorker(q.queue, producer), l.eachNode()
	attempt := func() error {
		for {
			id := messageID{producer, w.done.Load() + 1}
			path := fmt.Sprintf("/v1/queues/%s/messages?producer=%s&seq=%d", q.queue, producer, id.seq)
			r, err := postJSON[struct{ Offset *uint64 }](l.ctx, next(), path, string(id.body()))
			if err != nil {
				return err
			}
			q.confirm(id, r.Offset)
			if w.done.Add(1); l.stopping.Load() {
				return nil
			}
			time.Sleep(l.pause)
		}
	}
	l.publishers.Go(func() { l.repeat(w, attempt) })
}

// consumeOverHTTP starts a worker that receives through one node and accepts through the next, so that one version
// reads the receipts of another.
func (l *load) consumeOverHTTP(q *ledger) {
	type message struct {
		Producer, Receipt, Body string
		Seq, Offset             uint64
		BodyBase64              []byte
	}
	w, next, path := l.newWorker(q.queue, "http worker"), l.eachNode(), "/v1/queues/"+q.queue+"/messages"
	attempt := func() error {
		for {
			r, err := postJSON[struct{ Messages []message }](l.ctx, next(), path+"/receive?max=32&wait=1s&ackTimeout=3s", "")
			if err != nil {
				return err
			}
			var accepts []string
			for _, m := range r.Messages {
				q.receive(messageID{m.Producer, m.Seq}, m.Offset, append(m.BodyBase64, m.Body...))
				accepts = append(accepts, fmt.Sprintf(`{"receipt": %q, "verb": "accept"}`, m.Receipt))
			}
			if len(accepts) == 0 {
				continue
			}
			settled, err := next().settle(l.ctx, path, accepts)
			for _, offset := range settled {
				q.settle(offset)
				w.done.Add(1)
			}
			if err != nil {
				return err // the other messages return after their ack timeout
			}
		}
	}
	l.consumers.Go(func() { l.repeat(w, attempt) })
}

// settle sends settlements in one request, and returns the offsets of those that are ok.
func (n *node) settle(ctx context.Context, path string, settlements []string) (settled []uint64, err error) {
	a, err := n.send(ctx, http.MethodPost, path+"/settle", `{"settlements": [`+strings.Join(settlements, ", ")+`]}`)
	if err != nil {
		return nil, err
	}
	var r struct {
		Results []struct {
			Offset  uint64
			Outcome string
		}
	}
	err = json.Unmarshal(a.body, &r)
	for _, result := range r.Results {
		if result.Outcome == "ok" {
			settled = append(settled, result.Offset)
		}
	}
	if err != nil || a.status != http.StatusOK {
		err = fmt.Errorf("POST %s/settle to %s: %d %.500s", path, n.name, a.status, a.body)
	}
	return settled, err
}
