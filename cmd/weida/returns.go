package main

import (
	"context"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"weida/broker/api/adminclient"
	"weida/broker/api/harm"
	"weida/broker/api/status"
)

// returnsTimeout bounds the requests of judgeReturns. A client that may unsubscribe need not have the admin API.
const returnsTimeout = 2 * time.Second

// judgeReturns says how a queue's policy can drop the messages that return from some subscriptions.
func judgeReturns(cmd *cobra.Command, queue string, ids ...string) (none harm.Verdict) {
	ctx, cancel := context.WithTimeout(cmd.Context(), returnsTimeout)
	defer cancel()
	a, err := adminOf(cmd)
	if err != nil {
		return none
	}
	q, err := a.Queue(ctx, queue)
	if err != nil || q.Live == nil || q.Live.Unsettled == 0 {
		return none
	}
	r := &harm.Return{Policy: q.Spec.Delivery, Count: q.Live.Unsettled, UsesAttempt: true}
	if users, err := a.Users(ctx, queue, status.Subscriptions); err == nil {
		r.Count = unsettledOf(users, ids)
	}
	return harm.Judge(harm.Change{Return: r}, harm.Facts{})
}

func unsettledOf(users []adminclient.User, ids []string) (n uint64) {
	for _, u := range users {
		if slices.Contains(ids, u.ID) {
			n += u.Unsettled
		}
	}
	return n
}
