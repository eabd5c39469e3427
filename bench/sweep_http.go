package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"sync"

	"weida/bench/internal/load"
	"weida/broker/endpoint"
)

// httpName is the name of weida with publishes over HTTP, and of its driver.
const httpName = "weida-http"

// childSweepHTTP is the driver that publishes over HTTP. Its argument is the number of queues.
func childSweepHTTP(dir string, args []int) (err error) {
	d := &httpDriver{weidaDriver{queues: args[0]}}
	if d.nodes, err = startClusterWith("api", filepath.Join(dir, "weida"), d.queues, load.Nodes, nil); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.nodes.kill()) }()
	return load.Serve(os.Stdin, os.Stdout, d, d.queues, "")
}

// httpDriver uses a cluster as programs behind a load balancer do. Each message in flight has a TLS connection, and the
// connections are spread over the nodes whichever leads the queue. Each request carries one message.
type httpDriver struct{ weidaDriver }

// Open implements load.Cluster.
func (d *httpDriver) Open(ctx context.Context, spec load.Spec, _ load.Events) (_ load.Session, err error) {
	s := &httpSession{counts: weidaSession{driver: &d.weidaDriver}, requests: make(chan httpPublish, spec.InFlight)}
	if err := s.counts.begin(spec); err != nil {
		return nil, err
	}
	for i := range spec.InFlight {
		s.sending.Go(func() {
			c := &http.Client{Transport: &http.Transport{
				TLSClientConfig: endpoint.ClientTLS(d.nodes.dial.Identity, d.nodes.dial.Trust),
			}}
			defer c.CloseIdleConnections()
			for r := range s.requests {
				r.done(r.send(ctx, c, d.nodes.apis[i%len(d.nodes.apis)]))
			}
		})
	}
	return s, nil
}

// httpSession holds the connections of one pass.
type httpSession struct {
	counts   weidaSession // without producers and consumers
	requests chan httpPublish
	sending  sync.WaitGroup
}

type httpPublish struct {
	queue int
	body  []byte
	done  func(error)
}

// send returns nil only for the status 200, which means that the message has the wanted evidence.
func (p httpPublish) send(ctx context.Context, c *http.Client, address string) error {
	url := fmt.Sprintf("https://%s/v1/queues/%s/messages?want=%v", address, queueName(p.queue), wantOf(load.Nodes))
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(p.body))
	if err != nil {
		return err
	}
	res, err := c.Do(req)
	if err != nil {
		return err
	}
	answer, err := io.ReadAll(res.Body)
	if res.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", res.Status, answer)
	}
	return errors.Join(err, res.Body.Close())
}

// Send implements load.Session.
func (s *httpSession) Send(_ context.Context, queue int, body []byte, done func(error)) error {
	s.requests <- httpPublish{queue, body, done} // it has space for every message in flight
	return nil
}

// Verify implements load.Session.
func (s *httpSession) Verify(ctx context.Context, published int64) (float64, error) {
	return s.counts.Verify(ctx, published)
}

// Close implements load.Session.
func (s *httpSession) Close() error {
	close(s.requests)
	s.sending.Wait()
	return s.counts.endProfile()
}
