package main

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"weida/cmd/weida/internal/wording"
	"weida/internal/cluster/capacity"
)

// returnsTimeout bounds the request for a warning, without which the command goes on.
const returnsTimeout = 2 * time.Second

// warnOfReturns says how a queue's policy can drop the messages that return from a consumer. usesAttempt says that
// their delivery counts as failed.
func warnOfReturns(cmd *cobra.Command, queue string, usesAttempt bool) {
	ctx, cancel := context.WithTimeout(cmd.Context(), returnsTimeout)
	defer cancel()
	a, err := adminOf(cmd)
	if err != nil {
		return
	}
	q, err := a.Queue(ctx, queue)
	if err != nil || q.Live == nil || q.Live.Unsettled == 0 {
		return
	}
	p := &q.Spec.Delivery
	var limits []string
	if usesAttempt && p.MaxAttempts != 0 {
		limits = append(limits, "maxAttempts")
	}
	if p.TTL != 0 || p.TTLZero {
		limits = append(limits, "ttl")
	}
	if p.HasMaxLength() && !p.RejectPublish && !p.RejectPublishDLX {
		limits = append(limits, "maximum length")
	}
	if len(limits) > 0 {
		printWarnings([]string{fmt.Sprintf("this returns up to %s; messages that are then beyond the queue's %s %s",
			wording.Amount(q.Live.Unsettled, "message"), wording.Join(limits, "or"), capacity.FateOfDead(p))})
	}
}
