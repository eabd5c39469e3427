package raftstore

import (
	"fmt"
	"slices"

	"weida/raftstore/internal/codec"
	"weida/segment"
	"weida/wal"
)

// stateCheck finds a replica whose machine has another state than its peers' after the same entries.
//
//	the leader marks an entry ─▶ each replica applies it ─▶ a worker hashes a snapshot ─▶ the hash goes to every member
//
// The mark is part of an entry that is appended anyway, so an idle group does nothing. A check is paid for by appended
// bytes, as a snapshot is. Each replica judges only itself. Only the shard goroutine uses a stateCheck.
type stateCheck struct {
	*groupEnv
	state   *groupState
	members *membership
	sender  *sender
	snap    *snapshotter

	opened   bool  // the log has been replayed
	nextAt   int64 // the host's tick before which no entry is marked
	appended int64 // bytes that this replica has proposed since the last mark

	running *codec.StateHash // its Digest belongs to the worker
	result  taskResult
	hashes  []codec.StateHash // the latest of each member, this replica included
	// mismatch is not nil if the latest hashes differ, and no majority agrees with this replica.
	mismatch *Conflict
}

// stateDiffersError is why a replica halts whose state a majority contradicts.
type stateDiffersError struct{ index Index }

func (e stateDiffersError) Error() string {
	return fmt.Sprintf("the state after entry %d differs from that of a majority of the replicas", e.index)
}

func (stateDiffersError) Is(target error) bool { return target == ErrDiverged }

// due reports whether the leader marks its next entry.
func (c *stateCheck) due() bool {
	now := c.host.clock.Load()
	if now < c.nextAt || len(c.members.conf.members) < 2 {
		return false
	}
	if c.appended < c.snap.cost(c.log.Stats().LiveBodies) {
		c.nextAt = now + 1
		return false
	}
	return true
}

// proposed notes an entry of this leader.
func (c *stateCheck) proposed(size int, marked bool) {
	if c.appended += int64(size); marked {
		c.postpone()
	}
}

func (c *stateCheck) postpone() {
	c.nextAt, c.appended = c.host.clock.Load()+int64(c.host.o.CompareTicks), 0
}

// begin is called when a marked entry has been applied.
func (c *stateCheck) begin(entry wal.Mark) {
	if !c.opened || c.running != nil {
		return
	}
	c.postpone()
	own, src := &codec.StateHash{From: c.members.self, Entry: entry}, c.machine.Snapshot()
	c.running = own
	c.submit(func() error {
		var h segment.Hasher
		_, err := src.WriteTo(&h)
		own.Digest = h.Sum()
		return err
	}, &c.result)
}

// collect sends the hash that a worker has finished. After an error, this replica takes no part in the check.
func (c *stateCheck) collect() {
	if c.running == nil {
		return
	}
	done, err := c.result.take()
	if !done {
		return
	}
	own := *c.running
	if c.running = nil; err != nil {
		return
	}
	for _, m := range c.members.conf.members {
		c.send(own, m)
	}
	c.add(&own)
}

func (c *stateCheck) send(h codec.StateHash, to Member) {
	h.To = to.Replica
	c.sender.sendFrame(to.Node, func(dst []byte) []byte { return codec.AppendStateHash(dst, &h) })
}

// receive handles another member's hash. A member whose hash differs gets this replica's again, because it may have
// been down or behind when that was sent.
func (c *stateCheck) receive(h *codec.StateHash) {
	from, ok := c.members.conf.find(h.From)
	if !ok {
		return
	}
	if own := c.hashOf(c.members.self); own != nil && own.Entry == h.Entry && own.Digest != h.Digest && !h.Reply {
		reply := *own
		reply.Reply = true
		c.send(reply, from)
	}
	c.add(h)
}

func (c *stateCheck) hashOf(id ReplicaID) *codec.StateHash {
	if k := slices.IndexFunc(c.hashes, func(h codec.StateHash) bool { return h.From == id }); k >= 0 {
		return &c.hashes[k]
	}
	return nil
}

// add stores a member's hash, and judges this replica's.
func (c *stateCheck) add(h *codec.StateHash) {
	c.hashes = append(slices.DeleteFunc(c.hashes, func(old codec.StateHash) bool {
		_, member := c.members.conf.find(old.From)
		return !member || old.From == h.From
	}), *h)
	own := c.hashOf(c.members.self)
	if own == nil || own.Entry != h.Entry {
		return
	}
	if c.hasMajority(own) {
		c.mismatch = nil
		return
	}
	for i := range c.hashes {
		other := &c.hashes[i]
		if other.Entry != own.Entry || other.Digest == own.Digest {
			continue
		}
		node, _ := c.members.nodeOf(other.From)
		if c.mismatch == nil {
			c.report(Event{Kind: ReplicasDiffer, Node: node, Index: own.Entry.Index})
		}
		c.mismatch = &Conflict{Node: node, Index: own.Entry.Index, State: true}
		if c.hasMajority(other) {
			c.state.halt(stateDiffersError{own.Entry.Index})
			return
		}
	}
}

// hasMajority reports whether a majority of the voters has a hash. A joint configuration needs one in both halves.
func (c *stateCheck) hasMajority(h *codec.StateHash) bool {
	conf := &c.members.conf.state
	for _, voters := range [...][]ReplicaID{conf.Voters, conf.VotersOutgoing} {
		equal := 0
		for _, id := range voters {
			if v := c.hashOf(id); v != nil && v.Entry == h.Entry && v.Digest == h.Digest {
				equal++
			}
		}
		if len(voters) > 0 && equal <= len(voters)/2 {
			return false
		}
	}
	return true
}
