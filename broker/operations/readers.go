package operations

import (
	"cmp"
	"context"
	"slices"

	"weida/broker/access"
	"weida/broker/api/status"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/wire"
	"weida/broker/wire/retry"
)

// This file implements httpapi.ReaderOperations.

func describeReaders(lags []engine.ReaderLag, h wire.HistoryInfo) []status.Reader {
	list := make([]status.Reader, len(lags))
	for i, r := range lags {
		list[i] = status.ReaderAt(r.ReaderInfo, r.Next, h.First, h.End)
		list[i].LagSeconds, list[i].AtRisk = new(r.Age.Seconds()), r.AtRisk
	}
	return list
}

func describeHolder(c engine.ReaderClient, names identityNames) string {
	// A lease of the loopback port has no identity.
	return status.DescribeClient(cmp.Or(names.of(c.Identity), names.of(access.LoopbackKey)), c.From, "", "")
}

// LocalReaders implements httpapi.ReaderOperations.
func (o *Node) LocalReaders(uid uint64) []status.Reader {
	q := o.openQueue(uid)
	if q == nil {
		return nil
	}
	h, _, refused := q.History()
	if refused != nil {
		return nil
	}
	return slices.DeleteFunc(describeReaders(q.ReaderLags(false), h), func(r status.Reader) bool { return r.Name == "" })
}

var listReaders = declareOnLeader(leaderCall[status.ReadersQuery, status.ReaderDetails]{
	name: "listReaders", serve: ledQueue.listReaders,
})

// Readers implements httpapi.ReaderOperations.
func (o *Node) Readers(ctx context.Context, uid uint64, q status.ReadersQuery) (status.ReaderDetails, error) {
	return listReaders.onLeader(ctx, o, uid, q)
}

func (l ledQueue) listReaders(ctx context.Context, q status.ReadersQuery) (status.ReaderDetails, *wire.Error) {
	d := status.ReaderDetails{Named: []status.Reader{}, Unnamed: []status.Reader{}}
	if l.q.Replicated() {
		if err := l.confirmLeadership(ctx); err != nil {
			return d, err
		}
	}
	h, _, err := l.q.History()
	if err != nil {
		return d, err
	}
	lags, names := l.q.ReaderLags(true), l.node.identityNames()
	for i, r := range describeReaders(lags, h) {
		if r.Connected && q.Holders {
			r.Holder = describeHolder(lags[i].Client, names)
		}
		switch {
		case q.Name != "" && q.Name != r.Name:
		case r.Name == "":
			d.Unnamed = append(d.Unnamed, r)
		default:
			d.Named = append(d.Named, r)
		}
	}
	slices.SortStableFunc(d.Unnamed, func(a, b status.Reader) int { return cmp.Compare(b.Lag, a.Lag) })
	d.Unnamed = d.Unnamed[:min(len(d.Unnamed), status.UnnamedReadersMax)]
	return d, nil
}

type closeReaderRequest struct {
	Name   string `json:"name"`
	DryRun bool   `json:"dryRun,omitempty"`
}

var closeReader = declareOnLeader(leaderCall[closeReaderRequest, status.CloseResponse]{
	name: "closeReader", serve: ledQueue.closeReader,
	changes: func(r closeReaderRequest) bool { return !r.DryRun }, // a repeat would close the next reader
})

// CloseReader implements httpapi.ReaderOperations.
func (o *Node) CloseReader(ctx context.Context, uid uint64, name string, dry bool) (status.CloseResponse, error) {
	return closeReader.onLeader(ctx, o, uid, closeReaderRequest{name, dry})
}

func (l ledQueue) closeReader(ctx context.Context, r closeReaderRequest) (a status.CloseResponse, _ *wire.Error) {
	if err := l.confirmLeadership(ctx); err != nil {
		return a, err
	}
	holder, err := l.q.CloseReader(ctx, l.term, r.Name, r.DryRun)
	if err != nil && err.Code != wire.NoSuchResource {
		err = &wire.Error{Code: wire.MutationIndeterminate, Detail: causeOf(err)}
	}
	return status.CloseResponse{
		Name: r.Name, Description: describeHolder(holder, l.node.identityNames()), TemporaryQueues: []string{},
		DryRun: r.DryRun,
	}, err
}

var leaseReader = declareOnLeader(leaderCall[status.ReaderLeaseCall, status.ReaderLease]{
	name: "leaseReader", serve: ledQueue.leaseReader,
})

// LeaseReader implements httpapi.ReaderOperations.
func (o *Node) LeaseReader(ctx context.Context, uid uint64, r status.ReaderLeaseCall) (status.ReaderLease, error) {
	return leaseReader.onLeader(ctx, o, uid, r)
}

func (l ledQueue) leaseReader(ctx context.Context, r status.ReaderLeaseCall) (a status.ReaderLease, _ *wire.Error) {
	if r.Release {
		return a, askNextLeader(l.q.ReleaseName(ctx, l.term, r.Name, r.Token))
	}
	c, err := l.leaseCommand(&r)
	if err != nil {
		return a, err
	}
	holder := engine.NameHolder{Token: r.Token, Client: engine.ReaderClient{Identity: r.Identity, From: r.From}}
	e, held, err := l.q.LeaseName(ctx, l.term, holder, c)
	if err != nil || !held {
		return a, askNextLeader(err)
	}
	stored := wire.Cursor{UID: uint64(l.q.ID()), Offset: e.Offset, Epoch: e.Term}
	return status.ReaderLease{
		Held: true, Renewed: e.Seen, Cursor: stored.String(), Seconds: engine.ReaderLeaseTime.Seconds(),
	}, nil
}

// leaseCommand returns the command that takes a lease, or that stores a position under it.
func (l ledQueue) leaseCommand(r *status.ReaderLeaseCall) (queue.Command, *wire.Error) {
	if !l.q.KeepsHistory() {
		return queue.Command{}, &wire.Error{Code: wire.NoHistory}
	}
	if err := l.q.CheckRestored(); err != nil {
		return queue.Command{}, err
	}
	action, at, previous := queue.ReaderClaim, l.q.OwnCursor(r.Start), uint64(0)
	if r.Store != nil {
		var err *wire.Error
		if at, err = l.q.RestoredCursor(r.Store.Cursor); err != nil {
			return queue.Command{}, err
		}
		switch r.Store.Action {
		case wire.ReaderCreate:
			action = queue.ReaderCreate
		case wire.ReaderReplace:
			action, previous = queue.ReaderReplace, r.Store.Condition
		default:
			action = queue.ReaderReset
		}
	}
	if at.UID != 0 && at.UID != uint64(l.q.ID()) {
		return queue.Command{}, &wire.Error{Code: wire.QueueDeleted, Detail: "The cursor is of another queue"}
	}
	return l.q.ReaderCommand(action, r.Name, at, previous)
}

// askNextLeader converts the error of a command that is safe to repeat, so that onLeader follows a change of leader.
func askNextLeader(err *wire.Error) *wire.Error {
	if err != nil && retry.Is(err, retry.LeaderMoved) {
		return notLeading()
	}
	return err
}

type originRequest struct {
	status.HistoryOrigin
	DryRun bool `json:"dryRun,omitempty"`
}

var setHistoryOrigin = declareOnLeader(leaderCall[originRequest, none]{
	name: "setHistoryOrigin",
	serve: func(l ledQueue, ctx context.Context, r originRequest) (none, *wire.Error) {
		_, _, err := l.q.History()
		if err == nil && !r.DryRun {
			_, err = l.ask(ctx, queue.Command{Kind: queue.CutHistory, Origin: new(queue.HistoryOrigin(r.HistoryOrigin))})
		}
		return none{}, askNextLeader(err)
	},
})

// SetHistoryOrigin implements httpapi.ReaderOperations.
func (o *Node) SetHistoryOrigin(ctx context.Context, uid uint64, origin status.HistoryOrigin, dry bool) error {
	_, err := setHistoryOrigin.onLeader(ctx, o, uid, originRequest{origin, dry})
	return err
}

var historyOrigins = declareOnLeader(leaderCall[none, status.HistoryOrigins]{
	name:  "historyOrigins",
	serve: ledQueue.historyOrigins,
})

// HistoryOrigins implements httpapi.ReaderOperations.
func (o *Node) HistoryOrigins(ctx context.Context, uid uint64) (status.HistoryOrigins, error) {
	return historyOrigins.onLeader(ctx, o, uid, none{})
}

func (l ledQueue) historyOrigins(context.Context, none) (a status.HistoryOrigins, _ *wire.Error) {
	l.q.Read(func(s *queue.State) {
		for _, origin := range s.OriginsOfBackup(uint64(l.q.ID())) {
			a.Origins = append(a.Origins, status.HistoryOrigin(origin))
		}
	})
	if len(a.Origins) == 0 {
		return a, &wire.Error{Code: wire.NoHistory}
	}
	return a, nil
}
