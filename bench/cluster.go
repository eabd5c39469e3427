package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"weida/bench/internal/load"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/endpoint"
)

// cluster is one or more running node children.
type cluster struct {
	procs      []*process
	dir        string
	data       []string // directories, by node
	admins     []string
	apis       []string // empty texts unless the child listens there
	dial       client.Options
	durability control.Durability // of the queues that createQueues creates; empty for the default
}

// startCluster creates dir, starts one node per replica in it, and creates the queues.
func startCluster(dir string, queues, replicas int) (*cluster, error) {
	return startClusterWith("broker", dir, queues, replicas, nil)
}

// startClusterWith is startCluster with a given kind of child. If before is not nil, it runs once dir exists and before
// any node starts.
func startClusterWith(child, dir string, queues, replicas int, before func() error) (_ *cluster, err error) {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	if before != nil {
		if err := before(); err != nil {
			return nil, err
		}
	}
	id, err := makeKey(dir, "client")
	if err != nil {
		return nil, err
	}
	n := &cluster{dir: dir}
	defer func() {
		if err != nil {
			err = errors.Join(err, n.end())
		}
	}()
	ports, err := endpoint.FreePorts(replicas)
	if err != nil {
		return nil, err
	}
	keys := make(map[endpoint.Fingerprint]endpoint.Role)
	for i := range replicas {
		key, err := makeKey(dir, nodeName(i))
		if err != nil {
			return nil, err
		}
		keys[key.Fingerprint()] = endpoint.RoleNode
		p, ready, err := startChild[nodeInfo](dir, child, append([]int{i}, ports...)...)
		if err != nil {
			return nil, err
		}
		n.procs = append(n.procs, p)
		n.admins, n.data = append(n.admins, ready.Admin), append(n.data, ready.Data)
		n.dial.Addrs, n.apis = append(n.dial.Addrs, ready.Addr), append(n.apis, ready.API)
	}
	n.dial.Identity, n.dial.Trust = id, endpoint.NewTrust(keys)
	if err := n.createQueues(queues, replicas); err != nil {
		return nil, err
	}
	if err := n.awaitLeaders(context.Background()); err != nil {
		return nil, err
	}
	return n, nil
}

// createQueues creates queues up to the given count and waits until they serve.
func (n *cluster) createQueues(queues, replicas int) error {
	req := nodeRequest{Op: opCreateQueues, Queues: queues, Replicas: replicas, Durability: n.durability}
	_, err := n.procs[0].call(req)
	return err
}

func (n *cluster) pids() (list []int) {
	for _, p := range n.procs {
		list = append(list, p.pid())
	}
	return list
}

// profile starts a CPU profile on each node and returns the file names: path, path.node2 and so on.
func (n *cluster) profile(path string) (files []string, err error) {
	for i, p := range n.procs {
		file := path
		if i > 0 {
			file += "." + nodeName(i)
		}
		if _, err := p.call(nodeRequest{Op: opStartProfile, File: file}); err != nil {
			return nil, err
		}
		files = append(files, file)
	}
	return files, nil
}

func (n *cluster) stopProfile() error {
	var errs []error
	for _, p := range n.procs {
		_, err := p.call(nodeRequest{Op: opStopProfile})
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// kill kills the nodes and keeps their files.
func (n *cluster) kill() error {
	var errs []error
	for _, p := range n.procs {
		errs = append(errs, p.kill())
	}
	return errors.Join(errs...)
}

// end kills the nodes and removes their files.
func (n *cluster) end() error { return errors.Join(n.kill(), removeAll(n.dir)) }

// maxSize returns the largest value of read over all nodes.
func (n *cluster) maxSize(read func(pid int) (int64, error)) (most int64, err error) {
	for _, pid := range n.pids() {
		size, err := read(pid)
		if err != nil {
			return 0, err
		}
		most = max(most, size)
	}
	return most, nil
}

// rounds returns the total number of flush rounds of all nodes.
func (n *cluster) rounds() (sum float64, err error) { return n.metricSum("weida_flush_rounds_total") }

// metricSum returns the sum of a metric over all nodes.
func (n *cluster) metricSum(name string) (sum float64, err error) {
	for _, admin := range n.admins {
		v, err := metricOf(admin, name)
		if err != nil {
			return 0, err
		}
		sum += v
	}
	return sum, nil
}

func metricOf(admin, name string) (float64, error) {
	answer, err := http.Get("http://" + admin + "/metrics")
	if err != nil {
		return 0, err
	}
	text, err := io.ReadAll(answer.Body)
	if err := errors.Join(err, answer.Body.Close()); err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(text)) {
		if v, ok := strings.CutPrefix(line, name+" "); ok {
			return strconv.ParseFloat(strings.TrimSpace(v), 64)
		}
	}
	return 0, fmt.Errorf("the node's metrics (%s) lack %s", answer.Status, name)
}

// awaitLeaders waits until every queue has its planned leader. Some leaderships move just after many queues are
// created, and that would end a producer without an id.
func (n *cluster) awaitLeaders(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for _, p := range n.procs {
		for {
			reply, err := p.call(nodeRequest{Op: opCountPendingLeaders})
			if err != nil {
				return err
			}
			if reply.PendingLeaders == 0 {
				break
			}
			if err := load.Pause(ctx, 200*time.Millisecond); err != nil {
				return fmt.Errorf("%s not on the planned leader: %w", plural(reply.PendingLeaders, "queue"), err)
			}
		}
	}
	return nil
}

// awaitBalance waits until the leaderships of the queues are spread as evenly as the cluster wants them, and then for
// awaitLeaders. Queues that are created while a node is not yet known to be up get their leaders on the other nodes.
func (n *cluster) awaitBalance(ctx context.Context, queues int) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	for {
		leads := make([]int, len(n.procs))
		for i, p := range n.procs {
			reply, err := p.call(nodeRequest{Op: opListGroups})
			if err != nil {
				return err
			}
			for _, g := range reply.Groups {
				if g.Live != nil {
					leads[i]++
				}
			}
		}
		if slices.Max(leads)-slices.Min(leads) <= max(1, queues/len(leads)/10) {
			return n.awaitLeaders(ctx)
		}
		if err := load.Pause(ctx, 200*time.Millisecond); err != nil {
			return fmt.Errorf("the nodes lead %v queues: %w", leads, err)
		}
	}
}

// spent runs f and returns the elapsed time and the CPU time of all nodes, in seconds.
func (n *cluster) spent(f func() error) (seconds, work float64, err error) {
	used := func() (sum time.Duration) {
		for _, pid := range n.pids() {
			d, failed := cpuTime(pid)
			sum, err = sum+d, errors.Join(err, failed)
		}
		return sum
	}
	before, began := used(), time.Now()
	err = errors.Join(err, f())
	seconds, work = time.Since(began).Seconds(), (used() - before).Seconds()
	return seconds, work, err
}

// messageCounts are the messages that all queues have stored, and those that consumers have accepted.
type messageCounts struct{ stored, accepted int64 }

// messageCounts asks the queues' leaders for their counts.
func (n *cluster) messageCounts() (c messageCounts, err error) {
	for _, p := range n.procs {
		reply, err := p.call(nodeRequest{Op: opListGroups})
		if err != nil {
			return c, err
		}
		for _, g := range reply.Groups {
			if g.Live != nil {
				c.stored += int64(g.Live.In)
				c.accepted += int64(g.Live.Accepted)
			}
		}
	}
	return c, nil
}
