//go:build system

package clients

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"

	"weida/broker/control"
	"weida/fuzz/testbed/driver"
	"weida/fuzz/testbed/tier"
)

// Each form publishes through proxies that lose every tenth answer, while one node after the other is killed. Every
// publish succeeds, and every message is stored once, at the offset that its publish has returned.
func TestRetriedPublishes(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const publishers = 10 // of each form
	total, kills := 200, 1
	if long {
		total, kills = 10_000, 9
	}
	c := startCluster(t, 3)
	var proxies []*proxy
	for node := range c.nodes {
		proxies = append(proxies, c.proxy(t, node, func(x *exchange) {
			if x.route == "batch" && rand.IntN(10) == 0 {
				x.loseAnswer()
			}
			x.pass()
		}))
	}
	clients := make(map[string]*driver.Client) // by queue
	for _, form := range driver.Forms {
		c.create(t, string(form), control.QueueSpec{})
		client, r := driver.Start(t, form).OpenURLs([]string{proxies[0].url, proxies[1].url, proxies[2].url},
			proxies[0].options)
		must(t, r.Err())
		clients[string(form)] = client
	}

	var done, repeats atomic.Int64
	var publishing sync.WaitGroup
	defer publishing.Wait()
	offsets := make(map[string][]uint64)
	for queue, client := range clients {
		list := make([]uint64, total)
		offsets[queue] = list
		for first := range publishers {
			publishing.Go(func() {
				for i := first; i < total && !t.Failed(); i += publishers {
					r := client.Publish(queue, text(fmt.Sprint(i)), patient)
					if list[i] = r.Offset; r.Err() != nil {
						t.Errorf("%s: message %d: %v", queue, i, r.Err())
					} else if r.Repeat {
						repeats.Add(1)
					}
					done.Add(1)
				}
			})
		}
	}
	for i := range kills {
		await(t, func() error {
			if n := int(done.Load()); n*(kills+1) < (i+1)*total*len(clients) && !t.Failed() {
				return fmt.Errorf("%d publishes have ended", n)
			}
			return nil
		})
		node := c.nodes[i%len(c.nodes)]
		must(t, node.Kill())
		must(t, node.Start())
	}
	publishing.Wait()
	for queue := range clients {
		c.checkOffsets(t, queue, offsets[queue])
	}
	if t.Logf("%d publishes, %d kills, %d repeats", done.Load(), kills, repeats.Load()); repeats.Load() == 0 {
		t.Error("no publish was repeated")
	}
}

// checkOffsets checks that a queue holds exactly the numbers from 0, with number i at offsets[i].
func (c *cluster) checkOffsets(t *testing.T, queue string, offsets []uint64) {
	t.Helper()
	bodies := make(map[uint64]string)
	for from, more := uint64(0), true; more; {
		var page struct {
			Messages []struct {
				Offset uint64
				Body   string
			}
			Next uint64
			More bool
		}
		url := fmt.Sprintf("%s/v1/queues/%s/messages?count=1000&from=%d", c.urls[0], queue, from)
		await(t, func() error { return c.get(t, url, &page) })
		for _, m := range page.Messages {
			bodies[m.Offset] = m.Body
		}
		from, more = page.Next, page.More
	}
	if len(bodies) != len(offsets) {
		t.Errorf("%s holds %d messages, want %d", queue, len(bodies), len(offsets))
	}
	for i, offset := range offsets {
		if bodies[offset] != fmt.Sprint(i) {
			t.Fatalf("%s: offset %d has %q, want %d", queue, offset, bodies[offset], i)
		}
	}
}
