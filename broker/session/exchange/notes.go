package exchange

import (
	"context"
	"time"

	"weida/broker/control"
	"weida/internal/host/wait"
)

// This file has the steps of keeper.run that tell other nodes about the kept copies.

// noteTimeout limits one attempt to write or to clear a note. It outlasts an election.
const noteTimeout = 5 * time.Second

// notes has the uids of some queues by the ids of their notes.
type notes map[uint64][]uint64

func (k *keeper) propose(note control.CopyNote) bool {
	ctx, cancel := context.WithTimeout(k.router.ctx, noteTimeout)
	defer cancel()
	for !k.router.o.Note(ctx, note) {
		if !wait.Sleep(ctx, retryInterval) {
			return false
		}
	}
	return true
}

// writeNotes writes the notes that the control log lacks.
func (k *keeper) writeNotes() {
	lacking := make(notes)
	k.mu.Lock()
	for uid, a := range k.absent {
		if !a.noted {
			lacking[a.noteID] = append(lacking[a.noteID], uid)
		}
	}
	k.mu.Unlock()
	noted := true
	for id, uids := range lacking {
		noted = noted && k.propose(control.CopyNote{ID: id, Queues: uids})
		k.mu.Lock()
		for _, uid := range uids {
			k.absent[uid].noted = noted
			k.absent[uid].refused = !noted
		}
		k.mu.Unlock()
	}
}

// reportMissed tells the nodes of the queues that are given up, as far as they answer. A queue then takes copies again,
// because a node of 0.6.0 goes on using its queue for replies.
func (k *keeper) reportMissed() {
	var uids []uint64
	k.mu.Lock()
	for uid, a := range k.absent {
		if a.isGivenUp() && a.kept.Len() == 0 {
			uids = append(uids, uid)
		}
	}
	k.mu.Unlock()
	for _, uid := range uids {
		if k.router.deleted(uid) || k.router.o.ReportMissed(k.router.ctx, uid) {
			k.mu.Lock()
			k.absent[uid].missed = k.absent[uid].kept.Len() > 0 // such a copy is not in the count of bytes
			k.mu.Unlock()
		}
	}
}

// endAbsences moves the notes of the queues that lack no confirmed copy to cleared, unless they are still absent.
func (k *keeper) endAbsences(cleared notes) {
	for _, uid := range k.absentees() {
		deleted := k.router.deleted(uid)
		k.mu.Lock()
		a := k.absent[uid]
		isBack := !a.missed && k.held[uid] == 0 && (a.answers || !k.router.o.Down(a.node))
		if a.kept.Len() == 0 && (deleted || isBack) {
			delete(k.absent, uid)
			if !deleted {
				cleared[a.noteID] = append(cleared[a.noteID], uid)
			}
		}
		k.mu.Unlock()
	}
}

// clearNotes removes those notes from cleared that it can remove from the control log.
func (k *keeper) clearNotes(cleared notes) {
	for id, uids := range cleared {
		if !k.propose(control.CopyNote{ID: id, Queues: uids, Clear: true}) {
			return
		}
		delete(cleared, id)
	}
}
