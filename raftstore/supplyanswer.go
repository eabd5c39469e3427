package raftstore

import (
	"errors"
	"io"

	"go.etcd.io/raft/v3"

	"weida/raftstore/internal/codec"
	"weida/segment"
)

// This file holds how a replica answers those who ask for bodies.

// beginFetch lets a worker read what somebody asked for.
func (s *bodyReplicator) beginFetch() {
	if s.r.stopping || s.r.halted != nil || s.r.closed() {
		return
	}
	if next, ok := s.fetch.next(); ok {
		j := next // on the heap only if there is one
		s.r.host.pool.Submit(func() { s.deliver(bodyEvent{kind: bodyEventFetched, fetched: j.run(s.r.log)}) })
	}
}

// answer sends what was found, says what was not, and lets the courier carry what is large.
func (s *bodyReplicator) answer(f *fetched) {
	s.fetch.running = false
	r := s.r
	st := standing{
		leads:   r.soft.RaftState == raft.StateLeader,
		applied: r.last.Index,
		last:    r.log.Last().Index,
		term: func(i Index) (Term, bool) {
			if i < r.log.First() || i > r.log.Last().Index {
				return 0, false
			}
			t, err := r.log.Term(i)
			return t, err == nil
		},
		held: r.gate.room.Peek,
	}
	if r.leads() {
		st.settled = r.last.Index
	}
	for _, data := range f.answers(&st) {
		s.send(f.to, data)
	}
	for _, c := range f.large {
		key := transferKey{group: r.id, to: f.to, ref: c.Ref}
		to, ok := r.replicaOn(f.to)
		if !ok {
			continue
		}
		head := codec.StreamHead{Kind: codec.BodyStream, Group: r.id, From: r.rid, To: to, Ref: c.Ref, Length: c.Length}
		open := func() (*codec.StreamHead, io.ReadCloser, error) {
			b, err := r.log.OpenBody(c)
			if err != nil {
				return nil, nil, err
			}
			return &head, b, nil
		}
		ended := func(err error) {
			if err != nil { // whoever asked may ask another
				s.deliver(bodyEvent{kind: bodyEventNotSent, from: f.to, ref: c.Ref, err: err})
			}
		}
		if err := r.host.far.transferSender.send(&transfer{key: key, open: open, ended: ended}); errors.Is(err, errBusy) {
			ended(err)
		}
	}
	for i, w := range f.damaged {
		if d, ok := damageOf(w.Body, f.why[i]); ok {
			if d.Commit = w.Body; w.Loose && !w.Body.Large {
				d.Commit = segment.Commit{}
			} else if !w.Loose {
				d.Index = w.Index
			}
			r.hurt(d)
		}
	}
	for i := range f.damaged {
		if r.names(&f.damaged[i]) {
			s.stepAside()
			break
		}
	}
	if len(f.rest) > 0 {
		s.fetch.take(f.to, f.rest)
	}
}

// names reports whether an entry in the log names the body that somebody asked for, as he asked for it.
func (r *replica) names(w *codec.Want) (yes bool) {
	if w.Index < r.log.First() || w.Index > r.log.Last().Index {
		return false
	}
	list, err := r.log.Entries(w.Index, w.Index+1, segment.BatchMax)
	if err != nil {
		return damaged(err)
	}
	for i := range list {
		if list[i].Type != segment.EntryNormal {
			continue
		}
		err = segment.EachCommit(list[i].Data, func(c segment.Commit) error {
			yes = yes || c == w.Body
			return nil
		})
	}
	return yes && err == nil
}

// damaged reports whether an error says that what should be on this disk is something else.
func damaged(err error) bool {
	var c *segment.CorruptError
	return errors.As(err, &c)
}

// stepAside transfers the leadership, if this replica has it, because it cannot supply a body that it should have.
func (s *bodyReplicator) stepAside() {
	r := s.r
	if r.soft.RaftState != raft.StateLeader || r.transferring() {
		return
	}
	if next := r.successor(); next != 0 {
		r.guard(func() { r.node.TransferLeader(uint64(next)) })
	}
}
