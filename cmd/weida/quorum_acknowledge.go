package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/cmd/weida/internal/exit"
)

func newQuorumAcknowledge() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "acknowledge-loss QUEUE|pool/NAME…|--all",
		Short: "stop reporting data-loss events that have been dealt with",
		Long: "Acknowledges the data-loss events of queues, and prints each. `status`, the web page and the alert no\n" +
			"longer show them; a later event shows again. The queue keeps the events, and still tells its clients.\n" +
			"pool/NAME stands for all queues of that pool.",
		Example: "  weida quorum acknowledge-loss orders\n  weida quorum acknowledge-loss --all --dry-run",
		Args:    cobra.ArbitraryArgs,
		ValidArgsFunction: func(cmd *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
			return poolsAndQueues(cmd), cobra.ShellCompDirectiveNoFileComp
		},
	}
	all := cmd.Flags().Bool("all", false, "acknowledge the events of every queue")
	term := cmd.Flags().Uint64("term", 0, "acknowledge only the events up to term `N`; 0 is all")
	dry := dryFlag(cmd)
	return runWithOutput(cmd, func(names []string, asJSON bool) (err error) {
		switch {
		case *all == (len(names) > 0):
			return errors.New("name the queues, or use --all; nothing was changed")
		case *term != 0 && len(names) != 1:
			return errors.New("--term applies to one queue or pool, because each has its own terms; nothing was changed")
		}
		k := lossAcknowledgement{term: *term, dry: *dry, json: asJSON}
		if k.api, err = adminOf(cmd); err != nil {
			return err
		}
		var queues, pools []string
		for _, name := range names {
			if isPoolGroup(name) {
				pools = append(pools, strings.TrimPrefix(name, status.PoolGroup("")))
			} else {
				queues = append(queues, strings.TrimPrefix(name, status.QueueGroup(""))) // as `status` writes it
			}
		}
		if *all || len(pools) > 0 {
			found, err := k.candidates(cmd.Context(), pools)
			if err != nil {
				return err
			}
			queues = append(queues, found...)
		}
		if len(queues) == 0 {
			fmt.Fprintln(os.Stderr, "no queue has a data-loss event to acknowledge")
		}
		return k.run(cmd.Context(), queues)
	})
}

// lossAcknowledgement is one run of `quorum acknowledge-loss`.
type lossAcknowledgement struct {
	api       *adminclient.Client
	term      uint64
	dry, json bool
}

// candidates returns the queues that have an unacknowledged event, or may have one because their leader did not answer.
// With pools, it returns only the queues of those.
func (k *lossAcknowledgement) candidates(ctx context.Context, pools []string) (names []string, err error) {
	for _, pool := range pools {
		_, err := k.api.Get(ctx, control.KindPool, pool)
		if err != nil && !adminclient.HasCode(err, wire.NotAllowed) { // a client may see only its queues
			return nil, err
		}
	}
	items, err := k.api.List(ctx, control.KindQueue)
	for _, it := range items {
		if len(pools) > 0 && !slices.Contains(pools, adminclient.PoolOf(it.Spec)) {
			continue
		}
		unknown := it.Live == nil && it.Status.ObservedGeneration > 0
		if unknown || it.Live != nil && it.Live.DataLoss != nil && it.Live.DataLoss.Acknowledged < it.Live.DataLoss.Count {
			names = append(names, it.Metadata.Name)
		}
	}
	return names, err
}

// run tries every queue, and returns the worst result as an exit status. It sends batches, because a pool can have
// very many queues, whose requests then share a flush.
func (k *lossAcknowledgement) run(ctx context.Context, names []string) error {
	worst := 0
	for batch := range slices.Chunk(names, adminclient.ParallelMax) {
		answers, errs := make([]*adminclient.Acknowledged, len(batch)), make([]error, len(batch))
		var all sync.WaitGroup
		for i, name := range batch {
			all.Go(func() { answers[i], errs[i] = k.api.AcknowledgeLoss(ctx, name, k.term, k.dry) })
		}
		all.Wait()
		unreachable := false
		for i, err := range errs {
			if err == nil {
				err = k.print(batch[i], answers[i])
			}
			if err != nil {
				fmt.Fprintf(os.Stderr, "queue/%s %s: %s\n", wording.Name(batch[i]), failed(err), wording.Error(err))
				worst = exit.Worse(worst, exit.Status(err))
				unreachable = unreachable || exit.Status(err) == exit.Unreachable
			}
		}
		if unreachable || ctx.Err() != nil {
			break // the others would fail too
		}
	}
	return exit.Silent(worst)
}

func (k *lossAcknowledgement) print(name string, answer *adminclient.Acknowledged) error {
	if k.json {
		_, err := fmt.Printf("%s\n", wording.PrintableJSON(answer.JSON))
		return err
	}
	name = wording.Visible(name)
	result := "acknowledged"
	if k.dry {
		result = "would be acknowledged"
	}
	for _, e := range answer.Events {
		fmt.Printf("queue/%s %s: the loss from offset %d on, before term %d\n", name, result, e.FromOffset, e.Term)
	}
	if answer.Remaining > 0 {
		fmt.Printf("queue/%s has later events, which stay: %d\n", name, answer.Remaining)
	} else if len(answer.Events) == 0 {
		fmt.Printf("queue/%s has no data-loss event to acknowledge\n", name)
	}
	return nil
}
