package admin

import (
	"cmp"
	"context"
	"slices"

	"weida/broker/access"
	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/broker/cluster"
	"weida/broker/nodecall"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/wire"
	"weida/broker/wire/retry"
)

// readerRoutes returns the routes for the operator of a queue's readers. They need no adminMessages.
func (s *queueRoutes) readerRoutes() []httpapi.Route {
	return []httpapi.Route{
		httpapi.JSON(s.readerDetails, httpapi.Route{
			Method: "GET", Path: "/v1/queues/{name}/reader-details", Needs: httpapi.ReadersViewer,
			Summary: "list the readers with and without a name, with their lags and holders",
		}),
		httpapi.JSON(s.closeReader, httpapi.Route{
			Method: "POST", Path: "/v1/queues/{name}/close-reader", Needs: httpapi.QueueAdmin,
			Summary: "close the reader that has a name; the stored position stays",
			Params:  []httpapi.Param{paramDryRun}, Body: status.CloseReaderRequest{},
		}),
		httpapi.JSON(s.historyOrigins, httpapi.Route{
			Method: "GET", Path: "/v1/queues/{name}/origins", Needs: httpapi.ReadersViewer,
			Summary: "list the queues whose cursors go on in this history, for a backup",
		}),
		httpapi.JSON(s.setHistoryOrigin, httpapi.Route{
			Method: "POST", Path: "/v1/queues/{name}/restored-from",
			Summary: "record the queue that a history is restored from, so that its cursors go on",
			Params:  []httpapi.Param{paramDryRun}, Body: status.HistoryOrigin{},
		}),
	}
}

func (s *queueRoutes) readerDetails(c *httpapi.Call) (status.ReaderDetails, error) {
	return askQueue(s, c, func(ctx context.Context, uid uint64) (status.ReaderDetails, error) {
		return s.ops.Readers(ctx, uid, httpapi.ReadersQueryOf(c))
	})
}

func (s *queueRoutes) closeReader(c *httpapi.Call) (a status.CloseResponse, _ error) {
	c.Note("verb", "close")
	c.Note("kind", "reader")
	c.Note("name", c.Name)
	var r status.CloseReaderRequest
	dry, err := c.Flag("dryRun")
	if err := cmp.Or(err, readJSON(c, &r)); err != nil {
		return a, err
	}
	c.Note("reader", r.Name)
	if r.Name == "" {
		return a, httpapi.Bad("name is missing; give the name of a reader")
	}
	a, err = changeQueue(s, c, closeReader.with(s.ops, closeReaderRequest{r.Name, dry}))
	if err == nil {
		c.Note("closed", a.Description)
	}
	return a, err
}

func (s *queueRoutes) historyOrigins(c *httpapi.Call) (status.HistoryOrigins, error) {
	return askQueue(s, c, historyOrigins.with(s.ops, nodecall.None{}))
}

func (s *queueRoutes) setHistoryOrigin(c *httpapi.Call) (origin status.HistoryOrigin, _ error) {
	c.Note("verb", "restore")
	c.Note("name", c.Name)
	dry, err := c.Flag("dryRun")
	if err := cmp.Or(err, readJSON(c, &origin)); err != nil {
		return origin, err
	}
	if origin.UID == 0 {
		return origin, httpapi.Bad("uid is missing; give that of the queue that was backed up")
	}
	if !new(queue.HistoryOrigin(origin)).Valid() {
		return origin, httpapi.Bad("the generation is too high, or there are too many epochs")
	}
	_, err = changeQueue(s, c, setHistoryOrigin.with(s.ops, originRequest{origin, dry}))
	return origin, err
}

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

// localReaders returns the named readers that the node's replica of a queue has.
func (o *Operations) localReaders(uid uint64) []status.Reader {
	q := o.cluster.Queue(uid)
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
func (o *Operations) Readers(ctx context.Context, uid uint64, q status.ReadersQuery) (status.ReaderDetails, error) {
	return listReaders.onLeader(ctx, o, uid, q)
}

func (l ledQueue) listReaders(ctx context.Context, q status.ReadersQuery) (status.ReaderDetails, *wire.Error) {
	d := status.ReaderDetails{Named: []status.Reader{}, Unnamed: []status.Reader{}}
	if l.Queue.Replicated() {
		if err := l.ConfirmLeadership(ctx); err != nil {
			return d, err
		}
	}
	h, _, err := l.Queue.History()
	if err != nil {
		return d, err
	}
	lags, names := l.Queue.ReaderLags(true), l.node.identityNames()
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

func (l ledQueue) closeReader(ctx context.Context, r closeReaderRequest) (a status.CloseResponse, _ *wire.Error) {
	if err := l.ConfirmLeadership(ctx); err != nil {
		return a, err
	}
	holder, err := l.Queue.CloseReader(ctx, l.Term, r.Name, r.DryRun)
	if err != nil && err.Code != wire.NoSuchResource {
		err = &wire.Error{Code: wire.MutationIndeterminate, Detail: cluster.CauseOf(err)}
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
func (o *Operations) LeaseReader(ctx context.Context, uid uint64, r status.ReaderLeaseCall) (
	status.ReaderLease, error,
) {
	return leaseReader.onLeader(ctx, o, uid, r)
}

func (l ledQueue) leaseReader(ctx context.Context, r status.ReaderLeaseCall) (a status.ReaderLease, _ *wire.Error) {
	if r.Release {
		return a, askNextLeader(l.Queue.ReleaseName(ctx, l.Term, r.Name, r.Token))
	}
	c, err := l.leaseCommand(&r)
	if err != nil {
		return a, err
	}
	holder := engine.NameHolder{Token: r.Token, Client: engine.ReaderClient{Identity: r.Identity, From: r.From}}
	e, held, err := l.Queue.LeaseName(ctx, l.Term, holder, c)
	if err != nil || !held {
		return a, askNextLeader(err)
	}
	stored := wire.Cursor{UID: uint64(l.Queue.ID()), Offset: e.Offset, Epoch: e.Term}
	return status.ReaderLease{
		Held: true, Renewed: e.Seen, Cursor: stored.String(), Seconds: engine.ReaderLeaseTime.Seconds(),
	}, nil
}

// leaseCommand returns the command that takes a lease, or that stores a position under it.
func (l ledQueue) leaseCommand(r *status.ReaderLeaseCall) (queue.Command, *wire.Error) {
	if !l.Queue.KeepsHistory() {
		return queue.Command{}, &wire.Error{Code: wire.NoHistory}
	}
	if err := l.Queue.CheckRestored(); err != nil {
		return queue.Command{}, err
	}
	action, at, previous := queue.ReaderClaim, l.Queue.OwnCursor(r.Start), uint64(0)
	if r.Store != nil {
		var err *wire.Error
		if at, err = l.Queue.RestoredCursor(r.Store.Cursor); err != nil {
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
	if at.UID != 0 && at.UID != uint64(l.Queue.ID()) {
		return queue.Command{}, &wire.Error{Code: wire.QueueDeleted, Detail: "The cursor is of another queue"}
	}
	return l.Queue.ReaderCommand(action, r.Name, at, previous)
}

// askNextLeader converts the error of a command that is safe to repeat, so that onLeader follows a change of leader.
func askNextLeader(err *wire.Error) *wire.Error {
	if err != nil && retry.Is(err, retry.LeaderMoved) {
		return cluster.NotLeading()
	}
	return err
}

type originRequest struct {
	status.HistoryOrigin
	DryRun bool `json:"dryRun,omitempty"`
}

var setHistoryOrigin = declareOnLeader(leaderCall[originRequest, nodecall.None]{
	name: "setHistoryOrigin",
	serve: func(l ledQueue, ctx context.Context, r originRequest) (nodecall.None, *wire.Error) {
		_, _, err := l.Queue.History()
		if err == nil && !r.DryRun {
			_, err = l.Ask(ctx, queue.Command{Kind: queue.CutHistory, Origin: new(queue.HistoryOrigin(r.HistoryOrigin))})
		}
		return nodecall.None{}, askNextLeader(err)
	},
})

var historyOrigins = declareOnLeader(leaderCall[nodecall.None, status.HistoryOrigins]{
	name:  "historyOrigins",
	serve: ledQueue.historyOrigins,
})

func (l ledQueue) historyOrigins(context.Context, nodecall.None) (a status.HistoryOrigins, _ *wire.Error) {
	l.Queue.Read(func(s *queue.State) {
		for _, origin := range s.OriginsOfBackup(uint64(l.Queue.ID())) {
			a.Origins = append(a.Origins, status.HistoryOrigin(origin))
		}
	})
	if len(a.Origins) == 0 {
		return a, &wire.Error{Code: wire.NoHistory}
	}
	return a, nil
}
