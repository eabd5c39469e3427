package raftstore

import (
	"weida/raftstore/internal/codec"
	"weida/segment"
	"weida/wal"
)

// planBytesKept bounds the scratch buffers that a shard keeps from round to round.
const planBytesKept = 1 << 20

// plan is a shard's scratch space. It holds the append that is about to be written, and the data of the round's entries
// until they are applied.
type plan struct {
	app     wal.Append
	batch   batchScratch
	commits []segment.Commit
	command []byte
	arena   []byte // data of the round's entries
	items   []Item // of the entry being applied
}

// build encodes the entry at an index from as many of the pending proposals as fit into one batch, and at least one. It
// returns their number and size. commit is the commit index that the append records. compare marks the entry for a
// stateCheck.
func (p *plan) build(pending []proposal, refs *refs, index, commit Index, compare bool) (proposals, size int) {
	items, written := 0, pending[0].batch.Written
	for _, q := range pending {
		if proposals > 0 && (size+q.size > MaxBatchBytes || q.batch.Alone || q.batch.Written != written) {
			break
		}
		proposals++
		size += q.size
		items += len(q.batch.Items)
		if q.batch.Alone {
			break
		}
	}
	p.clear()
	if p.command = p.command[:0]; written {
		p.command = codec.AppendWrittenMark(p.command) // MaxBatchBytes leaves space, because the count is short
	}
	if compare {
		p.command = codec.AppendCompareMark(p.command)
	}
	p.command = codec.AppendCommandCount(p.command, items)
	for _, q := range pending[:proposals] {
		for i := range q.batch.Items {
			p.add(refs, &q.batch.Items[i])
		}
	}
	start := len(p.arena)
	p.arena = segment.AppendData(p.arena, p.commits, p.command)
	p.app.Entries = append(p.app.Entries, segment.Entry{
		Index: index,
		Term:  refs.term,
		Type:  segment.EntryNormal,
		Data:  p.arena[start:len(p.arena):len(p.arena)],
	})
	p.app.Commit = commit
	return proposals, size
}

// add plans one item. Inline refs are allocated here, on the shard, so that they increase along the log.
func (p *plan) add(refs *refs, it *Item) {
	p.command = codec.AppendCommand(p.command, it.Command, it.HasBody)
	if !it.HasBody {
		return
	}
	if it.Large == nil {
		it.Body.Ref = refs.allocate()
		p.app.Bodies = append(p.app.Bodies, wal.Body{Ref: it.Body.Ref, Payload: it.Inline})
	} else {
		f := it.Large.(*bodyWriter).file
		it.Body = segment.Commit{Ref: f.Ref(), Length: f.Length(), Digest: f.Digest(), Large: true}
		p.app.Large = append(p.app.Large, f)
	}
	p.commits = append(p.commits, it.Body)
}

// discard frees the data of the entry that build encoded last.
func (p *plan) discard() { p.arena = p.arena[:len(p.arena)-len(p.app.Entries[0].Data)] }

// returnRefs takes back the inline refs of an entry that neither the log nor a peer has got, unless a large body has
// taken one since the first. Otherwise every wait for the log would end a run of refs.
func (p *plan) returnRefs(refs *refs) {
	if n := uint64(len(p.app.Bodies)); n > 0 {
		before := p.app.Bodies[0].Ref.Seq - 1
		refs.seq.CompareAndSwap(before+n, before)
	}
}

// clear empties the append, so that it references no buffer of a proposer.
func (p *plan) clear() {
	clear(p.app.Bodies)
	clear(p.app.Large)
	clear(p.app.Entries)
	p.app = wal.Append{Bodies: p.app.Bodies[:0], Large: p.app.Large[:0], Entries: p.app.Entries[:0]}
	p.commits = p.commits[:0]
}

// reset ends the round.
func (p *plan) reset() {
	p.clear()
	p.arena = p.arena[:0]
	clear(p.items)
	p.items = p.items[:0]
	if cap(p.arena)+cap(p.command)+cap(p.commits)*commitRecord > planBytesKept {
		p.arena, p.command, p.commits = nil, nil, nil
	}
	if cap(p.items) > 4096 {
		p.items = nil
	}
}
