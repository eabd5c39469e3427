//go:build full

package protocol_test

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/endpoint/liveness"
	"weida/broker/wire"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/relay"
	"weida/fuzz/testbed/virtual"
)

// These tests are not parallel, because the idle timeouts apply to the whole process.

type livenessRig struct{ *inprocess.Relayed }

func withoutTimeout(t *testing.T, o *liveness.IdleOverride) {
	o.Set(time.Hour)
	t.Cleanup(func() { o.Set(0) })
}

// newLivenessRig starts three nodes with the queue q, and returns the node that serves it.
func newLivenessRig(t *testing.T, replicas int) (_ livenessRig, leader int) {
	r := livenessRig{inprocess.Relay(inprocess.New(t, 3, inprocess.AdminPort,
		func(c *broker.Config) { c.AdminMessages = true }))}
	r.StartAll()
	r.MakeQueue("q", control.QueueSpec{Replicas: replicas})
	for i := range r.Nodes {
		r.Until("the node has the newest cluster version", func() bool {
			s, err := r.Admin(i).Cluster(r.Ctx)
			return err == nil && s.ClusterVersion.Current == control.MaxClusterVersion
		})
	}
	return r, r.Leader("q")
}

// user is a client that counts the streams that it has lost.
type user struct {
	*client.Client
	lost atomic.Int64
}

func (r livenessRig) user(node int, single bool) *user {
	u, o := new(user), r.OptionsFrom(node)
	o.Single, o.Lost = single, func(error, time.Duration) { u.lost.Add(1) }
	u.Client = r.Dial(o)
	return u
}

// everyRoute returns a client that is connected only to the leader, one that the leader serves as its only node, and
// one whose streams another node forwards.
func (r livenessRig) everyRoute(leader int) []*user {
	return []*user{r.user(leader, false), r.user(leader, true), r.user((leader+1)%3, true)}
}

func (r livenessRig) producer(u *user, id string) *client.Producer {
	o := client.ProducerOptions{ID: id, Want: wire.Stored(wire.Flushed), Patience: inprocess.Timeout}
	return r.Producer(u.Client, "q", o)
}

// startJobs gives each user a worker with one running job. finish lets the jobs end, and checks that each ran once.
func (r livenessRig) startJobs(users []*user) (finish func()) {
	ctx, stop := context.WithCancel(r.Ctx)
	var workers sync.WaitGroup
	r.T.Cleanup(func() { stop(); workers.Wait() })
	var started atomic.Int64
	proceed := make(chan struct{})
	for i, u := range users {
		k := r.Consumer(u.Client, "q", client.ConsumerOptions{Credit: 1, Limit: 1, Patience: inprocess.Timeout})
		r.Publish(r.producer(u, ""), client.Message{Bytes: []byte("job")})
		workers.Go(func() {
			for d, err := range k.Deliveries(ctx) {
				if err != nil {
					r.T.Errorf("consumer %d: %v", i, err)
					return
				}
				started.Add(1)
				select {
				case <-proceed:
				case <-ctx.Done():
				}
				if err := d.Accept(ctx); err != nil {
					r.T.Errorf("consumer %d: %v", i, err)
				}
			}
			if stale, err := k.Flush(ctx); err != nil || len(stale) > 0 {
				r.T.Errorf("the job of consumer %d was taken back: %+v, %v", i, stale, err)
			}
		})
		r.Until("the job runs", func() bool { return started.Load() == int64(i+1) })
	}
	return func() {
		close(proceed)
		workers.Wait()
	}
}

func (r livenessRig) awaitLost(users []*user) {
	r.Until("every client has left its stream", func() bool {
		return !slices.ContainsFunc(users, func(u *user) bool { return u.lost.Load() == 0 })
	})
}

// stored counts the messages of the queue by body.
func (r livenessRig) stored(node int) map[string]int {
	u, counts := r.user(node, false), make(map[string]int)
	r.Publish(r.producer(u, "last"), client.Message{Bytes: []byte("last")})
	for d := range r.Each(r.Consumer(u.Client, "q", client.ConsumerOptions{}).Deliveries(r.Ctx)) {
		body := string(r.Body(d))
		if body == "last" {
			break
		}
		counts[body]++
	}
	return counts
}

// post publishes over HTTP, and reports whether the node has confirmed the message.
func (r livenessRig) post(node int, body string) bool {
	url := fmt.Sprintf("http://%v/v1/queues/q/messages", r.Nodes[node].AdminAddr())
	request, err := http.NewRequestWithContext(r.Ctx, http.MethodPost, url, strings.NewReader(body))
	r.Check(err)
	request.Header.Set("X-Weida", "1")
	response, err := virtual.HTTP(nil).Do(request)
	r.Check(err)
	r.Check(response.Body.Close())
	return response.StatusCode/100 == 2
}

// Without an idle timeout, producers and idle consumers follow a lost leader on every route. No job starts again, a
// message with a producer id is stored once, and one without is indeterminate only if it was on its way.
func TestClientsLeaveLostLeader(t *testing.T) {
	withoutTimeout(t, &liveness.ClientIdle)
	for _, fault := range []string{"killed", "cut off", "cut off from the nodes"} {
		t.Run(fault, func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				if fault == "killed" {
					withoutTimeout(t, &liveness.PeerIdle)
				}
				r, leader := newLivenessRig(t, 3)
				survivor := (leader + 1) % 3
				consumers := r.everyRoute(leader)
				finishJobs := r.startJobs(consumers)
				var producers []*client.Producer
				for i, u := range r.everyRoute(leader) {
					producers = append(producers, r.producer(u, fmt.Sprint("p", i)), r.producer(u, ""))
				}
				r.Until("the gateway forwards", func() bool { return r.post(survivor, "http") })

				if fault == "killed" {
					r.Check(r.Network.Kill(leader))
				} else {
					r.Network.Set(relay.Faults{Cut: relay.Isolate(leader, fault != "cut off")})
				}
				outcomes := make([][3]client.Outcome, len(producers))
				var sending sync.WaitGroup
				for i, p := range producers {
					sending.Go(func() {
						for k := range outcomes[i] {
							res, _ := p.Publish(r.Ctx, client.Message{Bytes: fmt.Append(nil, i, k)}) // the result has the error
							outcomes[i][k] = res.Outcome
						}
					})
				}
				r.Until("the gateway forwards to the new leader", func() bool { return r.post(survivor, "http") })
				sending.Wait()
				r.awaitLost(consumers)
				finishJobs()

				stored := r.stored(survivor)
				if stored["job"] > 0 {
					t.Errorf("%d jobs are delivered again", stored["job"])
				}
				for i, list := range outcomes {
					for k, outcome := range list {
						copies, inDoubt := stored[fmt.Sprint(i, k)], i%2 == 1 && k == 0
						if !(outcome == client.OK && copies == 1 || inDoubt && outcome == client.Indeterminate && copies <= 1) {
							t.Errorf("message %d of producer %d is %v, and is stored %d times", k, i, outcome, copies)
						}
					}
				}
			})
		})
	}
}

// A node that is given up is alive, and receives the close. Its consumers keep their jobs, and so do those that it
// forwards.
func TestNodeThatWasGivenUpKeepsJobs(t *testing.T) {
	withoutTimeout(t, &liveness.ClientIdle)
	for _, victimOwns := range []bool{true, false} {
		t.Run(fmt.Sprint("the node owns the queue: ", victimOwns), func(t *testing.T) {
			virtual.Test(t, func(t *testing.T) {
				r, victim := newLivenessRig(t, 1)
				consumers := r.everyRoute(victim)
				if !victimOwns {
					victim, consumers = (victim+1)%3, consumers[2:]
				}
				finishJobs := r.startJobs(consumers)
				r.Network.Set(relay.Faults{Cut: func(from, _ int) bool { return from == victim }})
				r.awaitLost(consumers)
				r.Network.Set(relay.Faults{})
				finishJobs()
			})
		})
	}
}

// A client stays with a silent node that the others reach, or that only a node without a majority misses.
func TestSilenceAloneMovesNoClient(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		withoutTimeout(t, &liveness.ClientIdle)
		withoutTimeout(t, &liveness.PeerIdle)
		r, leader := newLivenessRig(t, 3)
		lonely := (leader + 1) % 3
		u := r.user(leader, false) // its first witness is lonely
		p := r.producer(u, "")
		r.Network.Set(relay.Faults{Cut: relay.Isolate(lonely, true)})
		r.Restart(lonely)

		var asked [3]atomic.Bool
		r.Network.Set(relay.Faults{Cut: func(from, to int) bool {
			if from == relay.Client {
				asked[to].Store(true)
			}
			return from == leader && to == relay.Client || relay.Isolate(lonely, true)(from, to)
		}})
		var sending sync.WaitGroup
		sending.Go(func() {
			if res, err := p.Publish(r.Ctx, client.Message{Bytes: []byte("m")}); err != nil || res.Outcome != client.OK {
				t.Errorf("the publish ended with %+v, %v", res, err)
			}
		})
		for range 2 { // the second round shows that the first has ended
			for _, witness := range []int{lonely, (leader + 2) % 3} {
				asked[witness].Store(false)
				r.Until("the client asks the next node", func() bool { return asked[witness].Load() || u.lost.Load() > 0 })
			}
		}
		r.Network.Set(relay.Faults{})
		if sending.Wait(); u.lost.Load() > 0 {
			t.Error("the client has left the node")
		}
	})
}

// attached counts the subscriptions of the queue that have a stream.
func (r livenessRig) attached(leader int) (n int) {
	users, err := r.Admin(leader).Users(r.Ctx, "q", status.Subscriptions)
	r.Check(err)
	for _, u := range users {
		if u.Attached {
			n++
		}
	}
	return n
}

// Without an idle timeout, a queue's node ends the stream that a silent node forwards. The consumer cannot leave that
// node. It resumes when the node is back, and keeps its job.
func TestConsumerOfSilentNodeIsSuspended(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		withoutTimeout(t, &liveness.ClientIdle)
		r, owner := newLivenessRig(t, 1)
		silent := (owner + 1) % 3
		users := []*user{r.user(silent, true)}
		finishJobs := r.startJobs(users)
		r.Network.Set(relay.Faults{Cut: func(from, to int) bool {
			return from == relay.Client || to == relay.Client || from == silent || to == silent
		}})
		r.Until("the stream has ended", func() bool { return r.attached(owner) == 0 })
		r.Network.Set(relay.Faults{})
		r.awaitLost(users)
		finishJobs()
	})
}
