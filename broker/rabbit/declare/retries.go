package declare

import (
	"context"

	"weida/broker/admin/httpapi"
	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/broker/rabbit/rabbitspec"
)

// adoptRetries gives a queue the delayed retries of a matching declare, if an earlier release has ignored them. The
// declare succeeds also if that fails, as for a client that may not change the queue.
func (s *Scope) adoptRetries(ctx context.Context, q *control.Queue, declared *control.QueueSpec) {
	spec := q.Spec
	hasOwn := rabbitspec.DelaysRetries(&spec) || spec.Delivery.Backoff.Initial != 0
	if !rabbitspec.DelaysRetries(declared) || hasOwn || len(rabbitspec.IgnoredRetries(&spec)) < 2 {
		return
	}
	if !s.MayChange || s.lacksControlLeader() {
		return
	}
	spec.Delivery.FailedRetryDelay = declared.Delivery.FailedRetryDelay
	spec.Delivery.ReturnedRetryDelay = declared.Delivery.ReturnedRetryDelay
	spec.Delivery.MaxRetryDelay = declared.Delivery.MaxRetryDelay
	spec.IgnoredArguments = declared.IgnoredArguments
	if s.Caller().May(httpapi.QueueAdmin.Check, q.Metadata.Name) == nil {
		ctx, cancel := context.WithTimeout(ctx, briefCatchUp)
		defer cancel()
		m := adminclient.NewManifest(q.Kind, q.Metadata.Name, spec)
		_ = s.update(ctx, m, q.Metadata.ResourceVersion, q.Status.SetBy) // the next declare tries again
	}
}
