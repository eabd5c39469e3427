package main

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"time"

	"weida/bench/internal/load"
)

// pollEvery is the interval of a monitoring agent.
const pollEvery = 5 * time.Second

// polled lists all queues through RabbitMQ's management API. Only one of the other queues has traffic.
type polled struct {
	noFault
	body bytes.Buffer // of the latest response
}

func (t *polled) start(ctx context.Context) error {
	t.background.Go(func() { t.publish(ctx, queueName(1)) })
	return t.poll(ctx) // the first poll takes two samples, and grows the buffer
}

func (t *polled) apply(ctx context.Context, _ int) error {
	for end := time.Now().Add(t.o.phase); time.Now().Before(end); {
		next := time.Now().Add(pollEvery)
		if err := t.poll(ctx); err != nil {
			return err
		}
		if err := load.Pause(ctx, min(time.Until(next), time.Until(end))); err != nil {
			return err
		}
	}
	return nil
}

// poll fails unless the list has the counts of every queue.
func (t *polled) poll(ctx context.Context) error {
	began := time.Now()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, t.nodes.Nodes[0].Admin+"/api/queues", nil)
	if err != nil {
		return err
	}
	req.SetBasicAuth("guest", "guest")
	response, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }() // it has been read
	t.body.Reset()
	if _, err := t.body.ReadFrom(response.Body); err != nil {
		return err
	}
	if n := bytes.Count(t.body.Bytes(), []byte(`"messages_ready":`)); n != t.o.queues {
		return fmt.Errorf("the list has the counts of %d of %d queues: %s %.200s", n, t.o.queues, response.Status, &t.body)
	}
	t.run.announce(fmt.Sprintf("a poll of %s took %.2f s", sizeName(int64(t.body.Len())), time.Since(began).Seconds()))
	return nil
}
