package operations

import (
	"context"
	"math/rand/v2"
	"slices"

	"weida/broker/control"
)

// missedCopy names an exclusive queue that has not got a message which was routed to it.
type missedCopy struct {
	Queue string            `json:"queue"`
	Owner control.Exclusive `json:"owner"`
}

var reportMissedCopy = nodeFunc("missedCopy",
	func(o *Node, _ context.Context, m missedCopy) (none, error) {
		o.Ports.AMQP.Load().CopyMissed(m.Queue, m.Owner)
		return none{}, nil
	})

// ReportMissedCopy implements exchange.Options.ReportMissed.
func (o *Node) ReportMissedCopy(ctx context.Context, uid uint64) bool {
	var q control.Queue
	var node control.Node
	o.registry.ReadNewest(func(s *control.State) {
		q, _ = s.QueueOf(uid)
		node, _ = s.Node(q.Spec.Lifetime.Exclusive.Node)
	})
	if node.Number() == 0 {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, ownerAnswerWait)
	defer cancel()
	_, err := reportMissedCopy.on(ctx, o, node.Number(), missedCopy{q.Metadata.Name, q.Spec.Lifetime.Exclusive})
	return err == nil
}

var proposeCopyNote = nodeFunc("copyNote",
	func(o *Node, ctx context.Context, note control.CopyNote) (applied bool, _ error) {
		res, err := o.registry.Propose(ctx, control.Command{CopyNote: &note})
		return res.Err == nil, err
	})

// NoteCopies implements exchange.Options.Note. The link that has failed may be the one to the control leader. Another
// node then proposes the note.
func (o *Node) NoteCopies(ctx context.Context, note control.CopyNote) bool {
	note.Node = o.number()
	note.Incarnation = o.cluster.Exclusive(0).Incarnation
	proposer := o.number()
	if !o.reachesControlLeader() {
		others := slices.DeleteFunc(o.Nodes(), func(n control.Node) bool { return !o.reaches(n.Number()) })
		if len(others) > 0 {
			proposer = others[rand.IntN(len(others))].Number()
		}
	}
	applied, err := proposeCopyNote.on(ctx, o, proposer, note)
	return applied && err == nil
}

// IsCutOff reports whether other nodes may write notes that this one does not get. That takes a majority without it.
func (o *Node) IsCutOff() bool { return !o.reachesControlLeader() && len(o.Nodes()) > 2 }

func (o *Node) reachesControlLeader() bool {
	l, _ := o.registry.Leadership()
	return l.Leads || o.reaches(uint64(l.Leader))
}
