package main

import (
	"context"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/control/kinds"
)

// completeTimeout limits how long shell completion waits for names.
const completeTimeout = 500 * time.Millisecond

type completer = func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective)

// completeWords completes the first argument from a fixed list.
func completeWords(words ...string) completer {
	return func(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return words, cobra.ShellCompDirectiveNoFileComp
	}
}

// completeFlag completes a flag's value from a fixed list.
func completeFlag(words ...string) completer {
	return cobra.FixedCompletions(words, cobra.ShellCompDirectiveNoFileComp)
}

// completeNames completes the first argument with the names of a kind's resources.
func completeNames(k control.Kind) completer {
	return func(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return namesOf(cmd, k), cobra.ShellCompDirectiveNoFileComp
	}
}

// completeFlagNames completes a flag's value with the names of a kind's resources.
func completeFlagNames(k control.Kind) completer {
	return func(cmd *cobra.Command, _ []string, prefix string) ([]string, cobra.ShellCompDirective) {
		return completeNames(k)(cmd, nil, prefix)
	}
}

// completeTarget completes a kind, then the names of that kind's resources.
func completeTarget(lists bool) completer {
	return func(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
		if len(args) == 0 {
			if !lists {
				return kinds.Texts(kinds.Applied, kinds.Row.Word), cobra.ShellCompDirectiveNoFileComp
			}
			var words []string
			for _, k := range kinds.All {
				words = append(words, k.Plural(), k.Word())
			}
			return append(slices.Compact(words), "all"), cobra.ShellCompDirectiveNoFileComp
		}
		if t, err := parseTarget(args[:1]); err == nil && !t.all && len(t.names) == 0 {
			return namesOf(cmd, t.kind), cobra.ShellCompDirectiveNoFileComp
		}
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
}

// withUsers adds the subscriptions, producers and readers of queues to a completer of resources.
func withUsers(resources completer) completer {
	return func(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
		if len(args) == 0 {
			words, how := resources(cmd, args, prefix)
			return append(words, string(status.Subscriptions), string(status.Producers), "readers"), how
		}
		if isReaderWord(args[0]) {
			return completeNames(control.KindQueue)(cmd, args[1:], prefix)
		}
		if k, ok := userKindOf(args[0]); ok {
			return completeUsers(cmd, k, args[1:]), cobra.ShellCompDirectiveNoFileComp
		}
		return resources(cmd, args, prefix)
	}
}

// withListings adds message groups, and the connections and consumers of the AMQP listeners, to a completer.
func withListings(others completer) completer {
	return func(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
		switch {
		case len(args) == 1 && (args[0] == amqpConnections.plural || args[0] == limitsWord):
			return namesOf(cmd, control.KindClient), cobra.ShellCompDirectiveNoFileComp
		case len(args) == 1 && (args[0] == amqpConsumers.plural || args[0] == messageGroupsWord):
			return namesOf(cmd, control.KindQueue), cobra.ShellCompDirectiveNoFileComp
		}
		words, how := others(cmd, args, prefix)
		if len(args) == 0 {
			words = append(words, amqpConnections.plural, amqpConsumers.plural, messageGroupsWord, limitsWord)
		}
		return words, how
	}
}

func namesOf(cmd *cobra.Command, k control.Kind) []string {
	return askForCompletion(cmd, func(ctx context.Context, a *adminclient.Client) (names []string) {
		items, _ := a.List(ctx, k) // empty after an error
		for _, it := range items {
			names = append(names, it.Metadata.Name)
		}
		return names
	})
}

// askForCompletion gives ask the cluster's admin API for completeTimeout.
func askForCompletion(cmd *cobra.Command, ask func(context.Context, *adminclient.Client) []string) []string {
	a, err := adminOf(cmd)
	if err != nil {
		return nil // completion cannot show errors
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(cmd.Context()), completeTimeout)
	defer cancel()
	return ask(ctx, a)
}
