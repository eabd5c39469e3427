package scenario

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"weida/bench/internal/cluster"
	"weida/bench/internal/report"
	"weida/bench/internal/runner"
	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/fuzz/testbed"
	"weida/internal/lists"
	"weida/workload/load"
)

func measureScale(ctx context.Context, r *run) error {
	return r.withTrial(ctx, cluster.Spec{Replicas: runner.Nodes, Pooled: r.pooled}, func(t trial) {
		t.memory("without queues")
		t.createQueues()
		t.Pause(r.rest)
		t.idleCPU("created")
		t.snapshot("created")
		t.disk()
	})
}

func measureColdStart(ctx context.Context, r *run) error {
	return r.withTrial(ctx, cluster.Spec{Replicas: runner.Nodes, Pooled: r.pooled}, func(t trial) {
		t.createQueues()
		t.AwaitLeaders()
		t.Do(func() error { return t.Cluster.AwaitHealthy(ctx) })
		t.Pause(r.idle)
		t.snapshot("created")
		t.disk()

		newest := cluster.QueueName(r.queues - 1)
		t.event("start", t.Cluster.Nodes, t.Cluster.Nodes)
		if r.rest > 0 {
			t.Pause(r.rest)
			t.idleCPU("after the start")
		}
		t.snapshot("after the start")
		unused := slices.DeleteFunc(t.listQueues(), func(q queueFacts) bool { return q.name == newest })
		unused = t.publishFirst("after the start", unused, "")

		t.AwaitLeaders()
		leader := lists.First(t.listQueues(), func(q queueFacts) bool { return q.name == newest }).leader
		victim := lists.Filter(t.Cluster.Nodes, func(x *testbed.Node) bool { return x.Name == leader })
		t.event("death", victim, nil)
		t.publishFirst("after the death", unused, leader)
		t.snapshot("after the death")
		t.event("return", nil, victim)
		t.AwaitLeaders()
		if r.busy > 0 {
			t.loadBusyQueues(min(r.busy, r.queues))
		}
	})
}

// createQueues creates the queues in tenths.
func (t trial) createQueues() {
	var total float64
	for tenth := range 10 {
		from, to := t.run.queues*tenth/10, t.run.queues*(tenth+1)/10
		if to > from {
			seconds := t.Elapsed(func() error { return t.Cluster.AddQueues(t.Ctx, from, to) })
			t.figure(fmt.Sprint("creation up to ", to), float64(to-from)/seconds, "a second")
			total += seconds
		}
	}
	t.figure("creation of all", total, "s")
}

// snapshot reports the nodes' memory, their dormant replicas, and the time of the request that `weida status` makes.
func (t trial) snapshot(when string) {
	t.memory(when)
	var dormant int
	seconds := t.Elapsed(func() error {
		s, err := t.Cluster.Admins[t.Cluster.FirstRunning()].BriefCluster(t.Ctx)
		if err != nil {
			return err
		}
		for _, n := range s.Nodes {
			dormant += n.Live.Dormant
		}
		return nil
	})
	t.figure(when+": status", seconds, "s")
	t.figure(when+": dormant", float64(dormant), "replicas")
}

// disk reports the blocks that the files and directories of the first node take.
func (t trial) disk() {
	var bytes int64
	t.Do(func() error {
		return filepath.WalkDir(t.Cluster.Nodes[0].Dir, func(path string, _ fs.DirEntry, err error) error {
			var st syscall.Stat_t
			if err == nil {
				err = syscall.Lstat(path, &st)
			}
			bytes += 512 * st.Blocks
			if errors.Is(err, fs.ErrNotExist) { // the node has just removed it
				return nil
			}
			return err
		})
	})
	t.figure("created: disk of a node", report.MiB(bytes), "MiB")
}

// event kills some nodes and starts some, publishes to the newest queue, and waits for the end of the event.
func (t trial) event(name string, kill, start []*testbed.Node) {
	ctx, cancel := context.WithTimeout(t.Ctx, cluster.RecoveryTimeout)
	defer cancel()
	n := t.Cluster
	for _, x := range kill {
		t.Do(x.Kill)
	}
	for _, api := range n.Admins {
		api.Close()
	}
	before := t.Usage()
	if t.Err != nil {
		return
	}
	began, served := time.Now(), make(chan error, 1)
	var servedAfter time.Duration
	go func() {
		err := publishAnew(ctx, n, cluster.QueueName(t.run.queues-1))
		servedAfter = time.Since(began)
		served <- err
	}()
	end, await := "all queues have leaders", func() error { return n.AwaitState(ctx, haveMajorities) }
	if len(start) > 0 {
		end = "the cluster is healthy"
		await = watchHealth(ctx, n)
	}
	t.Do(func() error { return n.Start(start...) })
	t.Do(func() error { return errors.Join(<-served, await()) })
	if t.Err != nil {
		return
	}
	took := time.Since(began)
	t.figure(name+": a requested queue serves", servedAfter.Seconds(), "s")
	t.figure(name+": "+end, took.Seconds(), "s")
	t.figure(name+": CPU time of the nodes", (t.Usage().CPU - before.CPU).Seconds(), "s")
}

func haveMajorities(s *adminclient.Cluster) bool {
	return !slices.ContainsFunc(s.Groups, func(g status.GroupState) bool { return g.InStep <= g.Factor/2 })
}

// watchHealth runs `weida status --wait`, and returns the function that waits for its end.
func watchHealth(ctx context.Context, n *cluster.Cluster) (await func() error) {
	cmd := n.Command(ctx, "status", "--wait", "healthy", "--timeout", cluster.RecoveryTimeout.String())
	cmd.Stderr = os.Stderr // the progress
	ended := make(chan error, 1)
	go func() {
		out, err := cmd.Output()
		ended <- runner.FailIf(err != nil, "weida status --wait: %w: %.1000s", err, out)
	}()
	return func() error { return <-ended }
}

// publishAnew publishes a message through a new client, and tries again until it is confirmed.
func publishAnew(ctx context.Context, n *cluster.Cluster, queue string) error {
	return load.Await(ctx, func() error {
		c, err := n.Dial(ctx)
		if err != nil {
			return err
		}
		defer c.Close()
		return publishOne(ctx, n, c, queue)
	})
}

func publishOne(ctx context.Context, n *cluster.Cluster, c *client.Client, queue string) error {
	return testbed.PublishAll(ctx, c, queue, n.Want(), testbed.Repeated(1, smallBody()))
}

// queueFacts is the little that the benchmark keeps of a queue.
type queueFacts struct{ name, leader string }

// listQueues returns the queues in the order of their creation.
func (t trial) listQueues() []queueFacts {
	queues := cluster.Get(t.Trial, func() ([]status.Queue, error) {
		return t.Cluster.Admins[t.Cluster.FirstRunning()].Queues(t.Ctx, adminclient.ListOptions{})
	})
	slices.SortFunc(queues, func(a, b status.Queue) int { return cmp.Compare(a.Metadata.UID, b.Metadata.UID) })
	return lists.Map(queues, func(q status.Queue) queueFacts { return queueFacts{q.Metadata.Name, q.Status.Leader} })
}

// firstMessages is how many queues get their first message one after the other.
const firstMessages = 100

// publishFirst times a message to each of the last queues that a node has led, or any node if leader is "". A time
// includes opening and closing the producer. It returns the queues before those.
func (t trial) publishFirst(when string, queues []queueFacts, leader string) (rest []queueFacts) {
	c := t.Dial(t.Cluster.FirstRunning())
	var times []float64
	for len(queues) > 0 && len(times) < firstMessages && t.Err == nil {
		q := queues[len(queues)-1]
		queues = queues[:len(queues)-1]
		if leader == "" || q.leader == leader {
			times = append(times, 1000*t.Elapsed(func() error { return publishOne(t.Ctx, t.Cluster, c, q.name) }))
		}
	}
	if n := len(times); n > 0 {
		slices.Sort(times)
		t.figure(when+": first message, p50", times[n/2], "ms")
		t.figure(when+": first message, p90", times[n*9/10], "ms")
		t.figure(when+": first message, longest", times[n-1], "ms")
	}
	return queues
}

// busyTimePerQueue gives the length of the measured part of loadBusyQueues. Its warm-up is about as long.
const busyTimePerQueue = 10 * time.Millisecond

// loadBusyQueues runs `weida bench`. It first deletes as many queues as that creates, because the cluster may be full.
func (t trial) loadBusyQueues(queues int) {
	api := t.Cluster.Admins[0]
	t.Do(func() error {
		return load.ForEach(queues, adminclient.ParallelMax, func(i int) error {
			return testbed.DeleteQueue(t.Ctx, api, cluster.QueueName(i))
		})
	})
	t.Do(func() error {
		return t.Cluster.Await(t.Ctx, cluster.RecoveryTimeout, func() error {
			s, err := api.Status(t.Ctx)
			if err != nil {
				return err
			}
			return runner.FailIf(s.Queues.Count > t.run.queues-queues, "%d queues are left", s.Queues.Count)
		})
	})
	l := cluster.Load{
		Queues: queues, Bytes: smallSize, Warm: 80 * busyTimePerQueue, // see load.WarmUpFor
		Duration: time.Duration(max(queues, 10)) * busyTimePerQueue,
	}
	p := cluster.Get(t.Trial, func() (cluster.Pass, error) { return t.Cluster.AsNodes().Bench(t.Ctx, t.run.Weida, l) })
	t.figure(fmt.Sprint(queues, " of them are busy"), p.PerSecond, "messages a second")
}
