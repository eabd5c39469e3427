//go:build system

package cluster

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"weida/broker/client"
	"weida/fuzz/testbed/driver"
	"weida/fuzz/testbed/tier"
)

// TestMaintenanceOfPackages is TestMaintenance with the workers and publishers of the Python and JavaScript packages.
func TestMaintenanceOfPackages(t *testing.T) {
	tier.Long(t)
	// It runs alone: beside other clusters, a driver can wait for a core for longer than shortAckTimeout.
	m := newMaintenance(t, 4)
	for _, form := range driver.Forms {
		p, q := &packageUser{driver.Start(t, form), &m.http}, m.addQueue(string(form), shortAckTimeout)
		m.addWorkers(q, 2, p.worker(driver.Options{Concurrency: 4}), false)
		m.addWorkers(q, 1, p.worker(driver.Options{Concurrency: 2, Batch: 10}), false)
		m.addPublisher(q, withID, p.publish, nil, time.Duration(count(2, 8))*time.Second)
	}
	m.performEvents(count(1, 3) * len(events))
}

// packageUser makes the clients of one driver.
type packageUser struct {
	driver *driver.Driver
	nodes  *httpPool
}

// open returns a client of the present nodes. Each client begins at the next node.
func (p *packageUser) open() (*driver.Client, error) {
	urls := *p.nodes.urls.Load()
	first := int(p.nodes.callers.Add(1)) % len(urls)
	c, r := p.driver.OpenURLs(slices.Concat(urls[first:], urls[:first]), driver.Options{})
	return c, r.Err()
}

func (p *packageUser) worker(o driver.Options) worker {
	return func(ctx context.Context, _ *client.Client, q *jobQueue) error {
		c, err := p.open()
		if err != nil {
			return err
		}
		w := c.Work(q.name, o, func(j driver.Job) driver.Verdict {
			if q.run(context.WithoutCancel(ctx), j.Body, j.Attempt) != nil {
				return driver.Fail
			}
			return driver.Accept
		})
		select {
		case r := <-w.Result:
			return errors.Join(errors.New("it was not stopped"), r.Err())
		case <-ctx.Done():
			w.Stop()
			return errors.Join((<-w.Result).Err(), c.Close().Err())
		}
	}
}

// publish is a publisher whose every publish has to succeed.
func (p *packageUser) publish(_ context.Context, _ *client.Client, q *jobQueue, jobs <-chan job, done reporter) error {
	c, err := p.open()
	if err != nil {
		return err
	}
	for j := range jobs {
		began := time.Now()
		if err := c.Publish(q.name, driver.Message{Bytes: j.body()}, driver.Options{}).Err(); err != nil {
			return err
		}
		done(j, client.Result{Outcome: client.OK, Latency: time.Since(began)})
	}
	return c.Close().Err()
}
