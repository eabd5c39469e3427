//go:build system

package cluster

import (
	"errors"
	"slices"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
)

// addExchangePublisher binds queues to an exchange, and publishes short jobs of mixed priority to it with a producer
// id. Each job must then run once in each of the queues.
func (m *maintenance) addExchangePublisher(c *client.Client, queues ...*jobQueue) {
	m.t.Helper()
	const exchange = "jobs"
	var bindings []control.Binding
	var reporters []reporter
	for _, q := range queues {
		bindings = append(bindings, control.Binding{Queue: q.name, Key: "job.*"})
		reporters = append(reporters, m.reporter(q))
	}
	m.change(func(api *adminclient.Client) error {
		return errorOf(api.ApplyExchange(m.ctx, exchange, control.ExchangeTopic))
	})
	m.change(func(api *adminclient.Client) error {
		return errorOf(api.Bind(m.ctx, exchange, bindings, adminclient.BindOptions{}))
	})
	p, err := c.ExchangeProducer(m.ctx, exchange, client.ProducerOptions{ID: "p", Want: wire.Stored(wire.Flushed)})
	m.must(err)
	report := func(j job, r client.Result) {
		copies := r.Copies()
		for i, q := range queues {
			named := slices.ContainsFunc(copies, func(c client.Copy) bool { return c.Queue == q.name })
			if r.Outcome == client.OK && (!named || len(copies) != len(queues)) {
				q.fail("%+v is ok with the copies %+v", j, copies)
			}
			reporters[i](j, r)
		}
	}
	jobs := m.makeJobs(routed, false, 5*time.Millisecond)
	m.publishers.Go(func() {
		var err error
		for j := range jobs {
			out := j.message()
			out.Seq, out.RoutingKey, out.Priority = j.Seq, "job.new", uint8(j.Seq%3)
			if err = p.Send(m.ctx, out, func(r client.Result) { report(j, r) }); err != nil {
				break
			}
		}
		if err = errors.Join(err, p.Close(m.ctx)); err != nil {
			queues[0].fail("the publisher %q ended: %v", routed, err)
		}
	})
}
