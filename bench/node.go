package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime/pprof"

	"golang.org/x/sync/errgroup"

	"weida/broker"
	"weida/broker/admin"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/fsync"
)

// keysDir is the subdirectory of a run that holds its keys.
const keysDir = "keys"

// makeKey loads the named key, creating it if necessary.
func makeKey(dir, name string) (*endpoint.Identity, error) {
	keys := filepath.Join(dir, keysDir)
	if err := fsync.MkdirAll(fsync.OS(), keys); err != nil {
		return nil, err
	}
	return endpoint.LoadOrCreateIdentity(fsync.OS(), keys, name)
}

// trustKey returns a trust set that holds only the named key.
func trustKey(dir, name string, role endpoint.Role) (*endpoint.Trust, error) {
	id, err := makeKey(dir, name)
	if err != nil {
		return nil, err
	}
	return endpoint.NewTrust(map[endpoint.Fingerprint]endpoint.Role{id.Fingerprint(): role}), nil
}

func queueName(i int) string { return fmt.Sprintf("q%04d", i+1) }

// createQueues creates n queues as `weida apply --wait` does: it applies 64 at a time, then waits until all serve.
func createQueues(node *broker.Node, n int, spec control.QueueSpec) error {
	ctx := context.Background()
	for from := 0; from < n; from += 64 {
		var applied errgroup.Group
		for i := from; i < min(from+64, n); i++ {
			applied.Go(func() error { return node.ApplyQueue(ctx, queueName(i), spec) })
		}
		if err := applied.Wait(); err != nil {
			return err
		}
	}
	for i := range n {
		if err := node.AwaitQueue(ctx, queueName(i)); err != nil {
			return err
		}
	}
	return nil
}

// nodeInfo is what a node child prints when it is ready.
type nodeInfo struct{ Addr, Admin, API, Data string }

// nodeOp is an operation that the benchmark requests of a node child.
type nodeOp int

const (
	opCreateQueues nodeOp = iota
	opListGroups
	opCountPendingLeaders
	opStartProfile
	opStopProfile
)

type nodeRequest struct {
	Op               nodeOp
	Queues, Replicas int                // for opCreateQueues
	Durability       control.Durability // for opCreateQueues; empty for the default
	File             string             // for opStartProfile
}

type nodeReply struct {
	Groups         []admin.Group // for opListGroups
	PendingLeaders int           // for opCountPendingLeaders
}

// childNode returns a child that opens a node as `weida serve` does and then serves nodeRequests. Its first argument is
// the node's index, and the others are the ports of all nodes. settings gives the scrubbing, MessageMax and API.
func childNode(settings broker.Config) childFunc {
	return func(dir string, args []int) error {
		c, err := nodeConfig(dir, args[0], args[1:])
		if err != nil {
			return err
		}
		c.ScrubBytes, c.ScrubEvery = settings.ScrubBytes, settings.ScrubEvery
		c.MessageMax, c.API = settings.MessageMax, settings.API
		defer broker.TuneCollector()()
		node, err := broker.Open(c)
		if err != nil {
			return err
		}
		info := nodeInfo{Addr: node.Addr().String(), Admin: node.AdminAddr().String(), Data: c.Dir}
		if api := node.APIAddr(); api != nil {
			info.API = api.String()
		}
		return (&nodeServer{node: node}).serve(info)
	}
}

func nodeConfig(dir string, index int, ports []int) (c broker.Config, err error) {
	trust, err := trustKey(dir, "client", endpoint.RoleAdmin) // a sweep purges queues
	if err != nil {
		return c, err
	}
	id, err := makeKey(dir, nodeName(index))
	if err != nil {
		return c, err
	}
	parent, err := dataParent(dir, index)
	if err != nil {
		return c, err
	}
	c = broker.Config{
		Name: nodeName(index), Dir: filepath.Join(parent, "data-"+nodeName(index)),
		Listen: "127.0.0.1:0", Admin: "127.0.0.1:0", Identity: id, Trust: trust,
		Log: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelError})),
	}
	if len(ports) > 1 {
		for i, port := range ports {
			id, err := makeKey(dir, nodeName(i))
			if err != nil {
				return c, err
			}
			c.Seeds = append(c.Seeds, control.Seed{
				Name: nodeName(i), Fingerprint: id.Fingerprint().String(), Address: fmt.Sprintf("127.0.0.1:%d", port),
			})
		}
		c.Listen = c.Seeds[index].Address
	}
	return c, nil
}

// nodeName returns the name of node i and of its key.
func nodeName(i int) string { return fmt.Sprint("node", i+1) }

// nodeServer executes the benchmark's requests inside a node child.
type nodeServer struct {
	node    *broker.Node
	profile *os.File // the CPU profile being written
}

// serve prints info and then replies to requests until standard input closes.
func (s *nodeServer) serve(info nodeInfo) error {
	in, out := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	if err := out.Encode(info); err != nil {
		return err
	}
	for in.More() {
		var req nodeRequest
		if err := in.Decode(&req); err != nil {
			return err
		}
		reply, err := s.handle(req)
		if err != nil {
			return err
		}
		if err := out.Encode(reply); err != nil {
			return err
		}
	}
	return nil
}

func (s *nodeServer) handle(req nodeRequest) (reply nodeReply, err error) {
	switch req.Op {
	case opCreateQueues:
		err = createQueues(s.node, req.Queues, control.QueueSpec{Replicas: req.Replicas, Durability: req.Durability})
	case opListGroups:
		reply.Groups = s.node.Local().Groups
	case opCountPendingLeaders:
		reply.PendingLeaders = pendingLeaders(s.node)
	case opStartProfile:
		if s.profile, err = os.Create(req.File); err == nil {
			err = pprof.StartCPUProfile(s.profile)
		}
	case opStopProfile:
		pprof.StopCPUProfile()
		err = s.profile.Close()
	}
	return reply, err
}

// pendingLeaders counts the replicated queues that the node is planned to lead but does not lead yet.
func pendingLeaders(node *broker.Node) (n int) {
	leads := make(map[uint64]bool)
	for _, g := range node.Local().Groups {
		leads[g.ID] = g.Role == admin.RoleLeader
	}
	self := node.Fingerprint().String()
	for _, q := range node.Registry().Queues {
		for _, p := range q.Status.Placement {
			if p.Lead && !p.Owner && p.Node == self && !leads[q.Metadata.UID] {
				n++
			}
		}
	}
	return n
}
