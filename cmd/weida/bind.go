package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/broker/wire/routing"
	"weida/cmd/weida/internal/apply"
)

func newBind() *cobra.Command {
	return runBind(false, &cobra.Command{
		Use:   "bind EXCHANGE QUEUE|exchange/NAME",
		Short: "route an exchange's messages to a queue or another exchange",
		Long: "Adds a binding. A direct exchange routes by it if the message's routing key equals --key, and a fanout\n" +
			"exchange always does. In a topic exchange, --key is a pattern of words between dots: * matches one word,\n" +
			"and # any number of words. A headers exchange compares the message's headers with those of --header.\n" +
			"In an x-consistent-hash exchange, --key is the target's weight, such as 1.\n\n" +
			"It needs the permission consume on the exchange and admin on the target. A client's binding stops routing\n" +
			"when the client loses them.",
		Example: "  weida bind orders billing --key 'order.*.paid'\n" +
			"  weida bind orders exchange/archive --key 'order.*.*'\n" +
			"  weida bind documents print --header format=pdf --header urgent= --match any",
	})
}

func newUnbind() *cobra.Command {
	return runBind(true, &cobra.Command{
		Use:   "unbind EXCHANGE QUEUE|exchange/NAME",
		Short: "remove a binding",
		Long: "Removes the binding with this target, key and headers, whoever has made it. It needs the permissions of\n" +
			"`bind`, and succeeds if there is no such binding. Messages that the binding has routed stay in their queues.",
		Example: "  weida unbind orders billing --key 'order.*.paid'",
	})
}

// bindRun is one run of `bind` or `unbind`.
type bindRun struct {
	remove, dry bool
	yes         bool
	exchange    string
	target      control.Binding // without a key
	keys        []string
}

func runBind(remove bool, cmd *cobra.Command) *cobra.Command {
	cmd.Args, cmd.ValidArgsFunction = cobra.ExactArgs(2), completeBinding
	keys := cmd.Flags().StringArray("key", nil, "the binding's `KEY`, empty if omitted; can be repeated")
	_ = cmd.RegisterFlagCompletionFunc("key", completeBindingKeys) // the flag exists
	headers := cmd.Flags().StringArray("header", nil,
		"a header of the binding, as `NAME=VALUE`; an empty value matches any; can be repeated")
	types := cmd.Flags().StringArray("header-type", nil,
		"the AMQP type that a header must have, as `NAME=TYPE`, such as string or integer; can be repeated")
	match := cmd.Flags().String("match", "", "`HOW` many headers must match: all, which is the default, or any")
	_ = cmd.RegisterFlagCompletionFunc("match", completeFlag(routing.Matches...))
	dry, yes := dryFlag(cmd), new(bool)
	if remove {
		yes = yesFlag(cmd)
	}
	return runWithOutput(cmd, func(args []string, asJSON bool) error {
		r := bindRun{
			remove: remove, dry: *dry, exchange: exchangeName(args[0]), target: parseBindingTarget(args[1]), keys: *keys,
			yes: *yes,
		}
		if _, target := apply.TargetOf(r.target); r.exchange == "" || target == "" {
			return errors.New("the name of the exchange or the target is empty; nothing was changed")
		}
		if len(r.keys) == 0 {
			r.keys = []string{""}
		}
		var err error
		if r.target.Headers, err = parseHeaderFlags(*headers); err != nil {
			return fmt.Errorf("%w; nothing was changed", err)
		}
		if r.target.Types, err = parseHeaderFlags(*types); err != nil {
			return errors.New("--header-type: use NAME=TYPE, once for each name; nothing was changed")
		}
		r.target.Match = *match
		a, err := adminOf(cmd)
		if err != nil {
			return err
		}
		return r.run(cmd.Context(), a, asJSON)
	})
}

// parseHeaderFlags reads the values of --header.
func parseHeaderFlags(flags []string) (map[string]string, error) {
	headers := make(map[string]string, len(flags))
	for _, flag := range flags {
		name, value, found := strings.Cut(flag, "=")
		if _, twice := headers[name]; twice || !found {
			return nil, fmt.Errorf("--header %.80q: use NAME=VALUE, once for each name", flag)
		}
		headers[name] = value
	}
	return headers, nil
}

// exchangeName reads NAME or exchange/NAME.
func exchangeName(arg string) string { return strings.TrimPrefix(arg, "exchange/") }

// parseBindingTarget reads NAME, queue/NAME or exchange/NAME.
func parseBindingTarget(arg string) control.Binding {
	if name, ok := strings.CutPrefix(arg, "exchange/"); ok {
		return control.Binding{Exchange: name}
	}
	return control.Binding{Queue: strings.TrimPrefix(arg, "queue/")}
}

func (r bindRun) run(ctx context.Context, a *adminclient.Client, asJSON bool) error {
	answer, err := r.send(ctx, a)
	if err != nil {
		return err
	}
	if r.remove {
		r.noteMissing(ctx, a, answer)
	} else {
		r.warn(ctx, a)
	}
	kind, target := apply.TargetOf(r.target)
	if asJSON {
		return printJSON("source", r.exchange, adminclient.Word(kind), target, "keys", r.keys, "result", r.result(answer),
			"count", answer.Count)
	}
	_, err = fmt.Printf("%s -> %s %s %s\n", wording.Resource(control.KindExchange, r.exchange),
		wording.Resource(kind, target), cmp.Or(apply.DescribeHeaders(r.target), quoteKeys(r.keys)), r.result(answer))
	return err
}

func (r bindRun) send(ctx context.Context, a *adminclient.Client) (status.BindResponse, error) {
	list := make([]control.Binding, len(r.keys))
	for i, key := range r.keys {
		list[i] = r.target
		list[i].Key = key
	}
	// JSON would replace invalid UTF-8 before the node can refuse it.
	if invalid := (&control.Bind{Exchange: r.exchange, Bindings: list}).Validate(); invalid != nil {
		return status.BindResponse{}, fmt.Errorf("%s; nothing was changed", inArguments(invalid))
	}
	if r.remove {
		return r.unbind(ctx, a, list)
	}
	return a.Bind(ctx, r.exchange, list, adminclient.BindOptions{DryRun: r.dry})
}

func (r bindRun) unbind(ctx context.Context, a *adminclient.Client, list []control.Binding) (
	answer status.BindResponse, _ error,
) {
	err := withConsent(ctx, r.yes, "Unbind all the same?", func(ctx context.Context) (err error) {
		answer, err = a.Unbind(ctx, r.exchange, list, r.dry)
		return err
	})
	printWarnings(answer.Warnings)
	return answer, err
}

// inArguments rewords the flaw of a binding for the command line, which has no list of bindings.
func inArguments(invalid *control.Error) string {
	why := strings.TrimPrefix(invalid.Message, invalid.Field)
	switch _, field, _ := strings.Cut(invalid.Field, "]."); field {
	case "key", "match":
		return "--" + field + why
	case "headers":
		return "--header" + why
	case "types":
		return "--header-type" + why
	case "queue", "exchange":
		return "the name of the target " + field + why
	}
	return invalid.Message
}

func (r bindRun) result(answer status.BindResponse) string {
	result := "bound"
	if r.remove {
		result = "unbound"
	}
	switch {
	case !answer.Changed:
		return "unchanged"
	case r.dry:
		return "would be " + result
	}
	return result
}

// warn points out keys and headers that the exchange's type reads in another way than was probably meant.
func (r bindRun) warn(ctx context.Context, a *adminclient.Client) {
	e, err := a.Exchange(ctx, r.exchange)
	if err != nil {
		return // the bindings are committed
	}
	for _, key := range r.keys {
		binding := r.target
		binding.Key = key
		for _, text := range apply.BindingWarnings(e.Spec.Type, binding) {
			fmt.Fprintln(os.Stderr, "warning: "+wording.Visible(text))
		}
	}
}

// noteMissing says that an unbind has found nothing to remove, and names the keys with which the target is bound.
func (r bindRun) noteMissing(ctx context.Context, a *adminclient.Client, answer status.BindResponse) {
	if answer.Changed {
		return
	}
	others := ""
	if keys := boundKeys(ctx, a, r.exchange, r.target); len(keys) > 0 {
		others = "; the target stays bound with " + quoteKeys(keys)
	}
	fmt.Fprintf(os.Stderr, "there is no such binding, so nothing was removed%s; `%s get exchange %s` shows the bindings\n",
		others, wording.Self(), wording.ShellQuote(r.exchange))
}

// boundKeys returns the keys of the bindings from an exchange to a target. It returns none after an error.
func boundKeys(ctx context.Context, a *adminclient.Client, exchange string, target control.Binding) (keys []string) {
	kind, name := apply.TargetOf(target)
	list, _ := a.BindingsTo(ctx, kind, name)
	for _, b := range list {
		if b.Source == exchange {
			keys = append(keys, b.Key)
		}
	}
	return keys
}

// quotedKeysMax is how many keys one line names.
const quotedKeysMax = 10

func quoteKeys(keys []string) string {
	quoted := slices.Clone(keys[:min(len(keys), quotedKeysMax)])
	for i, key := range quoted {
		quoted[i] = strconv.Quote(key)
	}
	if len(keys) == 1 {
		return "key " + quoted[0]
	}
	return "keys " + strings.Join(quoted, ", ") + wording.UnlessZero(" and %d more", uint64(len(keys)-len(quoted)))
}

// completeBinding completes an exchange, and then a target.
func completeBinding(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
	if len(args) != 1 {
		return completeNames(control.KindExchange)(cmd, args, prefix)
	}
	targets := namesOf(cmd, control.KindQueue)
	for _, name := range namesOf(cmd, control.KindExchange) {
		targets = append(targets, "exchange/"+name)
	}
	return targets, cobra.ShellCompDirectiveNoFileComp
}

func completeBindingKeys(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	if len(args) != 2 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return askForCompletion(cmd, func(ctx context.Context, a *adminclient.Client) []string {
		return boundKeys(ctx, a, exchangeName(args[0]), parseBindingTarget(args[1]))
	}), cobra.ShellCompDirectiveNoFileComp
}
