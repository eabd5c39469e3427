//go:build system

package cluster

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/client"
	"weida/broker/control"
	"weida/fuzz/testbed"
)

// httpPool lists the nodes' HTTP addresses, as a name server would. It does not know which of them run.
type httpPool struct {
	urls    atomic.Pointer[[]string]
	callers atomic.Int64 // so far; each begins at the next node
}

func (p *httpPool) set(nodes []*node) {
	var urls []string
	for _, x := range nodes {
		urls = append(urls, x.Admin)
	}
	p.urls.Store(&urls)
}

// httpCaller uses the message routes as docs/reference/http.md says. It keeps to one node until that fails.
type httpCaller struct {
	pool  *httpPool
	queue string
	http  http.Client
	turn  int
}

func (p *httpPool) caller(queue string) *httpCaller {
	turn := int(p.callers.Add(1))
	return &httpCaller{pool: p, queue: queue, http: http.Client{Transport: new(http.Transport)}, turn: turn}
}

// post repeats a request after 503, 504 or a lost connection, each time at the next node, and decodes its answer.
func (h *httpCaller) post(ctx context.Context, route string, body []byte, answer any) error {
	for began := time.Now(); ; h.turn++ {
		status, b, err := h.try(ctx, route, body)
		if err == nil && status == http.StatusOK {
			return json.Unmarshal(b, answer)
		}
		again := err != nil || status == http.StatusServiceUnavailable || status == http.StatusGatewayTimeout
		if !again || time.Since(began) > time.Minute || !testbed.Sleep(ctx, 10*time.Millisecond) {
			return errors.Join(err, fmt.Errorf("POST %s: %d %s", route, status, b))
		}
	}
}

func (h *httpCaller) try(ctx context.Context, route string, body []byte) (status int, answer []byte, err error) {
	urls := *h.pool.urls.Load()
	url := urls[h.turn%len(urls)] + adminclient.Path(control.KindQueue, h.queue) + "/messages" + route
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return 0, nil, err
	}
	request.Header.Set("X-Weida", "1")
	response, err := h.http.Do(request)
	if err != nil {
		return 0, nil, err
	}
	defer func() { _ = response.Body.Close() }() // read only
	answer, err = io.ReadAll(response.Body)
	return response.StatusCode, answer, err
}

// publish is a publisher with a producer id.
func (p *httpPool) publish(ctx context.Context, _ *client.Client, q *jobQueue, jobs <-chan job, done reporter) error {
	h := p.caller(q.name)
	defer h.http.CloseIdleConnections()
	for j := range jobs {
		began := time.Now()
		var answer struct{ Outcome client.Outcome }
		if err := h.post(ctx, fmt.Sprintf("?producer=http&seq=%d", j.Seq), j.body(), &answer); err != nil {
			return err
		}
		done(j, client.Result{Outcome: answer.Outcome, Latency: time.Since(began)})
	}
	return nil
}

// work is a worker. It lets its last receive return, and withdraws what that brings.
func (p *httpPool) work(ctx context.Context, _ *client.Client, q *jobQueue) error {
	h, finishing := p.caller(q.name), context.WithoutCancel(ctx)
	defer h.http.CloseIdleConnections()
	for ctx.Err() == nil {
		var answer struct{ Messages []lease }
		if err := h.post(finishing, "/receive?wait=1s", nil, &answer); err != nil {
			return err
		}
		for _, l := range answer.Messages {
			verb := "withdraw"
			if ctx.Err() == nil {
				verb = "accept"
				if err := h.run(finishing, q, l); err != nil {
					return err
				}
			}
			if err := h.settle(finishing, l, fmt.Sprintf(`"verb": %q`, verb)); err != nil {
				return err
			}
		}
	}
	return nil
}

// lease is a message of a receive.
type lease struct {
	Receipt, Body string
	BodyBase64    []byte // replaces a long Body
	Attempt       uint64
}

// run runs a job, and extends its lease after each third of the queue's ack timeout.
func (h *httpCaller) run(ctx context.Context, q *jobQueue, l lease) (err error) {
	running, finished := context.WithCancel(ctx)
	var extending sync.WaitGroup
	extending.Go(func() {
		timeout := time.Duration(q.spec.Delivery.AckTimeout)
		for err == nil && testbed.Sleep(running, timeout/3) {
			err = h.settle(ctx, l, fmt.Sprintf(`"verb": "extend", "ackTimeout": %q`, timeout))
		}
	})
	result := q.run(ctx, append(l.BodyBase64, l.Body...), l.Attempt)
	finished()
	extending.Wait()
	return errors.Join(result, err)
}

func (h *httpCaller) settle(ctx context.Context, l lease, fields string) error {
	body := fmt.Appendf(nil, `{"settlements": [{"receipt": %q, %s}]}`, l.Receipt, fields)
	if err := h.post(ctx, "/settle", body, new(struct{})); err != nil {
		return fmt.Errorf("%.100q with %s: %w", l.Body, fields, err)
	}
	return nil
}
