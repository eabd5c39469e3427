package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"

	"weida/broker/cluster/registry"
	"weida/broker/control"
	"weida/broker/endpoint/peer"
	"weida/broker/wire"
	"weida/internal/host/wait"
	"weida/raftstore"
)

const (
	// batchCallsMax limits the calls with commands to one node. Each lasts for a commit, and the other calls must not
	// wait for those.
	batchCallsMax = peer.CallsMax / 4
	// batchCommandsMax limits the commands of a call.
	batchCommandsMax = registry.InFlightMax
	// batchedBytesMax is the size beyond which a command gets a call of its own.
	batchedBytesMax = 4 << 10
)

// forwardInBatch is the registry's Forwarder.
func (p *Peers) forwardInBatch(ctx context.Context, leader raftstore.NodeID, command []byte) (control.Result, error) {
	if len(command) > batchedBytesMax {
		return p.forward(ctx, leader, command)
	}
	return p.batcher.forward(ctx, leader, command)
}

// serveCommands answers callCommands. Each command gets its own entry, in no particular order.
func (p *Peers) serveCommands(ctx context.Context, content []byte) ([]byte, error) {
	var commands [][]byte
	if err := json.Unmarshal(content, &commands); err != nil {
		return nil, err
	}
	if len(commands) > batchCommandsMax {
		return nil, fmt.Errorf("%d commands exceed the limit of %d", len(commands), batchCommandsMax)
	}
	replies := make([]commandReply, len(commands))
	var all sync.WaitGroup
	for i, encoded := range commands {
		if cmd, err := control.Decode(encoded); err != nil {
			replies[i] = commandReply{Code: wire.NotCommitted, Detail: err.Error()}
		} else {
			all.Go(func() { replies[i] = p.serveCommand(ctx, cmd, encoded) })
		}
	}
	all.Wait()
	if b, err := json.Marshal(replies); err == nil && len(b) <= peer.CallMax {
		return b, nil
	}
	return []byte("[]"), nil // the outcomes are indeterminate; a refusal would say that nothing was committed
}

// commandBatcher forwards commands. Those that have waited for a call travel together, and so share a flush.
type commandBatcher struct {
	call func(ctx context.Context, to raftstore.NodeID, request []byte) ([]byte, error)

	mu sync.Mutex
	// guarded by mu
	waiting map[raftstore.NodeID][]*forwardedCommand // each has a caller that waits
	senders map[raftstore.NodeID]int
}

type forwardedCommand struct {
	command []byte
	done    chan struct{} // closed when the fields below are set
	reply   commandReply
	err     error // of the call
}

// forward is a registry.Forwarder.
func (b *commandBatcher) forward(ctx context.Context, to raftstore.NodeID, command []byte) (control.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, registry.CommitTimeout)
	defer cancel()
	c := &forwardedCommand{command: command, done: make(chan struct{})}
	b.add(to, c)
	if wait.For(ctx, c.done) {
		return c.reply.outcome(c.err)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if i := slices.Index(b.waiting[to], c); i >= 0 {
		b.waiting[to] = slices.Delete(b.waiting[to], i, i+1)
		return control.Result{}, registry.NotCommitted(registry.WhyNoCommit(ctx.Err()))
	}
	return control.Result{}, registry.Indeterminate(registry.WhyNoCommit(ctx.Err()))
}

func (b *commandBatcher) add(to raftstore.NodeID, c *forwardedCommand) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.waiting == nil {
		b.waiting, b.senders = make(map[raftstore.NodeID][]*forwardedCommand), make(map[raftstore.NodeID]int)
	}
	if b.waiting[to] = append(b.waiting[to], c); b.senders[to] < batchCallsMax {
		b.senders[to]++
		go func() {
			for batch := b.take(to); batch != nil; batch = b.take(to) {
				b.send(to, batch)
			}
		}()
	}
}

// take returns the next batch. If it returns nil, the sender must end.
func (b *commandBatcher) take(to raftstore.NodeID) []*forwardedCommand {
	b.mu.Lock()
	defer b.mu.Unlock()
	list := b.waiting[to]
	if len(list) == 0 {
		delete(b.waiting, to)
		b.senders[to]--
		return nil
	}
	n := min(len(list), batchCommandsMax)
	b.waiting[to] = list[n:]
	return list[:n]
}

// send makes one call, which also ends with its link.
func (b *commandBatcher) send(to raftstore.NodeID, batch []*forwardedCommand) {
	ctx, cancel := context.WithTimeout(context.Background(), registry.CommitTimeout)
	defer cancel()
	commands := make([][]byte, len(batch))
	for i, c := range batch {
		commands[i] = c.command
	}
	content, _ := json.Marshal(commands) // bytes always encode
	var replies []commandReply
	answer, err := b.call(ctx, to, append([]byte{callCommands}, content...))
	if err == nil {
		err = json.Unmarshal(answer, &replies)
	}
	for i, c := range batch {
		if c.err = err; len(replies) == len(batch) {
			c.reply = replies[i]
		}
		close(c.done)
	}
}
