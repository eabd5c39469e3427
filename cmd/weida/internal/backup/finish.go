package backup

import (
	"context"
	"fmt"

	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/cmd/weida/internal/remote"
)

// leavesOutAccess reports whether the restore may leave out a client or a binding. An application would then be refused
// for good, or have a message confirmed that reaches too few queues.
func (o *RestoreOptions) leavesOutAccess() bool {
	return o.SkipClients || o.SkipExchanges || len(o.Selection.Only) > 0 || len(o.Selection.Skip) > 0
}

// finish lets a cluster that replaces a lost one serve applications, unless the operator has more to do. It changes
// nothing in any other cluster.
func (r *restoreRun) finish(ctx context.Context, amqpSince uint32, report *Report) error {
	state, err := r.api.Restore(ctx)
	if err != nil || !state.Restoring {
		return err
	}
	if r.NoFinish || r.leavesOutAccess() {
		report.Restoring = true
		report.Next = fmt.Sprintf("the cluster still refuses applications; `%s restore %s --finish` lets them in",
			wording.Self(), wording.ShellQuote(report.File))
		return nil
	}
	if _, err = r.api.FinishRestore(ctx, amqpSince); err == nil {
		report.Next = "the cluster serves applications"
	}
	return err
}

// Finish lets a cluster that replaces a lost one serve applications, and loads nothing. The backup at path says which
// AMQP defaults they know. path may be "".
func Finish(ctx context.Context, cluster remote.Cluster, path string) (*status.Restore, error) {
	var amqpSince uint32
	if path != "" {
		file, err := openVerified(ctx, path)
		if err != nil {
			return nil, restoreFailure(ctx, wording.AsRead(err), "nothing was changed")
		}
		defer func() { _ = file.Close() }() // read only
		amqpSince = file.contents.AMQPSince
	}
	api, err := cluster.Admin()
	if err != nil {
		return nil, err
	}
	return api.FinishRestore(ctx, amqpSince)
}
