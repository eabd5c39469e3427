package main

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"weida/broker/api/adminclient"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/broker/wire/routing"
	"weida/cmd/weida/internal/manifest"
	"weida/internal/text/input"
)

func newCreate() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "create queue NAME | create exchange NAME | create -f FILE|DIR|-",
		Short: "create a queue or an exchange, or resources from files",
		Long: "Creates a queue or an exchange from flags, or resources from files in the format of apply. Omitted\n" +
			"settings take their defaults; for a queue from flags, those of its QueueDefaults come first. Fails if a\n" +
			"resource of that name already exists.",
		Example: "  weida create queue orders\n" +
			"  weida create queue audit --durability written --messages 100000 --bytes 1GiB\n" +
			"  weida create queue jobs --max-attempts 5 --backoff 1s --max-backoff 1m --dead-letter-queue failed\n" +
			"  weida create queue clicks --stream --history-age 7d --history-bytes 100Gi\n" +
			"  weida create queue acme --pool customers\n" +
			"  weida create exchange events --type topic\n" +
			"  weida create -f orders.yaml",
		Args:              cobra.MaximumNArgs(2),
		ValidArgsFunction: completeWords("queue", "exchange"),
	}
	cmd.AddCommand(newCreatePool(), newCreateQuota())
	var f createFlags
	f.add(cmd)
	o, r := putFlags(cmd, control.Create), review{yes: yesFlag(cmd)}
	return runWithOutput(cmd, func(args []string, asJSON bool) error {
		all, err := f.manifests(cmd, args)
		if err != nil {
			return err
		}
		options := o()
		options.review = &r
		return putAll(cmd, all, options, asJSON)
	})
}

// createFlags are the flags of `create`.
type createFlags struct {
	files    []string
	exchange control.ExchangeSpec
	queue    queueFlags
}

func (f *createFlags) add(cmd *cobra.Command) {
	cmd.Flags().StringArrayVarP(&f.files, "file", "f", nil, "`FILE` or directory to read instead of "+
		"flags, or - for standard input")
	cmd.Flags().AddFlagSet(f.queue.define())
	cmd.Flags().BoolVar(&f.exchange.AutoDelete, "auto-delete", false,
		"delete a queue 5s after its last consumer has left, or an exchange with its last binding")
	cmd.Flags().StringVar((*string)(&f.exchange.Type), "type", "direct",
		"`TYPE` of an exchange: direct, fanout, topic, headers, x-consistent-hash or x-modulus-hash")
	cmd.Flags().BoolVar(&f.exchange.Delayed, "delayed", false,
		"let an exchange delay a message by the milliseconds in its header x-delay")
	cmd.Flags().StringVar(&f.exchange.HashHeader, "hash-header", "",
		"let an x-consistent-hash exchange hash the header `NAME` instead of the routing key")
	cmd.Flags().StringVar(&f.exchange.HashProperty, "hash-property", "",
		"let it hash the AMQP property `NAME`: correlation_id, message_id or timestamp")
	cmd.Flags().BoolVar(&f.exchange.Internal, "internal", false,
		"let an exchange take messages only from other exchanges, and dead letters")
	cmd.Flags().StringVar(&f.exchange.AlternateExchange, "alternate-exchange", "",
		"pass the messages that no binding of an exchange matches to `EXCHANGE`")
	_ = cmd.RegisterFlagCompletionFunc("durability", completeFlag("flushed", "written")) // the flag exists
	_ = cmd.RegisterFlagCompletionFunc("pool", completeFlagNames(control.KindPool))
	_ = cmd.RegisterFlagCompletionFunc("compression", completeFlag("none", "s2", "zstd"))
	_ = cmd.RegisterFlagCompletionFunc("type",
		completeFlag("direct", "fanout", "topic", "headers", "x-consistent-hash", "x-modulus-hash"))
	_ = cmd.RegisterFlagCompletionFunc("hash-property", completeFlag(routing.HashProperties...))
}

func (f *createFlags) manifests(cmd *cobra.Command, args []string) ([]*adminclient.Manifest, error) {
	isExchange := len(args) > 0 && strings.HasPrefix(args[0], "exchange")
	for _, flag := range []string{"type", "internal", "alternate-exchange", "delayed", "hash-header", "hash-property"} {
		if cmd.Flags().Changed(flag) && !isExchange {
			return nil, fmt.Errorf("--%s requires `create exchange NAME`; nothing was changed", flag)
		}
	}
	queueFlag := f.queue.firstGiven()
	if len(f.files) > 0 {
		if queueFlag != "" {
			return nil, fmt.Errorf("--%s requires `create queue NAME` and cannot be used with -f; nothing was changed",
				queueFlag)
		}
		if cmd.Flags().Changed("auto-delete") {
			return nil, errors.New("--auto-delete cannot be used with -f; nothing was changed")
		}
		if len(args) > 0 {
			return nil, errors.New("specify either -f FILE or `queue NAME`, not both; nothing was changed")
		}
		return readManifests(f.files)
	}
	if len(args) == 1 && slices.Contains(manifest.Extensions, filepath.Ext(args[0])) {
		return nil, fmt.Errorf("create needs -f to read a file; nothing was changed; use `%s create -f %s`", wording.Self(),
			args[0])
	}
	t, err := parseTarget(args)
	if err != nil {
		return nil, err
	}
	switch {
	case t.kind != control.KindQueue && !isExchange || len(t.names) != 1:
		return nil, errors.New("create takes `queue NAME`, `exchange NAME`, `pool NAME` or `quota NAME`, or -f FILE for " +
			"anything else; nothing was changed")
	case isExchange && queueFlag != "":
		return nil, fmt.Errorf("--%s applies to queues, and an exchange stores no messages; nothing was changed", queueFlag)
	case isExchange:
		return []*adminclient.Manifest{adminclient.NewManifest(t.kind, t.names[0], f.exchange)}, nil
	}
	f.queue.spec.Lifetime.AutoDelete = f.exchange.AutoDelete
	spec, err := f.queue.encode()
	if err != nil {
		return nil, fmt.Errorf("%w; nothing was changed", err)
	}
	return []*adminclient.Manifest{{Kind: t.kind, Name: t.names[0], Spec: spec, Defaults: f.queue.defaults()}}, nil
}

// parseSize parses a byte count with an optional unit.
func parseSize(s string) (uint64, error) {
	n, err := input.ParseSize(s)
	if err == nil {
		return n, nil
	}
	wrong := fmt.Errorf("%q is not a size such as 65536, 64KiB or 2GiB", s)
	if errors.Is(err, input.ErrNotNumber) {
		return 0, wrong
	}
	return 0, fmt.Errorf("%w; %w", wrong, err)
}
