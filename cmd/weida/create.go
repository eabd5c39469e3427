package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"weida/broker/control"
	"weida/cmd/weida/internal/manifest"
	"weida/cmd/weida/internal/wording"
	"weida/internal/admin/adminclient"
	"weida/internal/text/input"
)

func newCreate() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "create queue NAME | create exchange NAME | create -f FILE|DIR|-",
		Short: "create a queue or an exchange, or resources from files",
		Long: "Creates a queue or an exchange from flags, or resources from files in the format of apply. Omitted\n" +
			"settings take their defaults. Fails if a resource of that name already exists.",
		Example: "  weida create queue orders\n" +
			"  weida create queue audit --durability written --messages 100000 --bytes 1GiB\n" +
			"  weida create queue jobs --max-attempts 5 --backoff 1s --max-backoff 1m --dead-letter-queue failed\n" +
			"  weida create exchange events --type topic\n" +
			"  weida create -f orders.yaml",
		Args:              cobra.MaximumNArgs(2),
		ValidArgsFunction: completeWords("queue", "exchange"),
	}
	var f createFlags
	f.add(cmd)
	o := putFlags(cmd, control.Create)
	return runWithOutput(cmd, func(args []string, asJSON bool) error {
		all, err := f.manifests(cmd, args)
		if err != nil {
			return err
		}
		return putAll(cmd, all, o(), asJSON)
	})
}

// createFlags are the flags of `create`.
type createFlags struct {
	files               []string
	exchange            control.ExchangeSpec
	messages            uint64
	groupMessages       uint64
	bytes, messageBytes string
	replicas            int
	durability          string
	compression         string
	virtualHost         string
	omitDeliveryCount   bool
	drain               time.Duration
	delivery            policyFlags
	deduplication       control.Deduplication
	lifetime            control.Lifetime
}

func (f *createFlags) add(cmd *cobra.Command) {
	cmd.Flags().StringArrayVarP(&f.files, "file", "f", nil, "`FILE` or directory to read instead of "+
		"flags, or - for standard input")
	cmd.Flags().Uint64Var(&f.groupMessages, "group-messages", 0, "hold at most `N` messages of one message group")
	cmd.Flags().Uint64Var(&f.messages, "messages", 0, "hold at most `N` messages; 0 uses the default")
	cmd.Flags().StringVar(&f.bytes, "bytes", "",
		"hold at most `N` bytes, counting 256 extra per message; accepts units such as 512Mi, 512MiB and 1GB")
	cmd.Flags().StringVar(&f.messageBytes, "message-bytes", "", "accept bodies of at most `N` bytes")
	cmd.Flags().IntVar(&f.replicas, "replicas", 1, "keep `N` replicas")
	cmd.Flags().StringVar(&f.durability, "durability", "flushed", "durability `LEVEL` of the "+
		"replicas: flushed or written")
	cmd.Flags().StringVar(&f.compression, "compression", "none", "compress bodies with `CODEC`: none, s2 or zstd")
	cmd.Flags().DurationVar(&f.drain, "drain-deadline", 0, "`TIME` that consumers get to drain the queue when it is "+
		"deleted, such as 30s or 5m")
	cmd.Flags().Uint64Var(&f.deduplication.Keys, "deduplication-keys", 0,
		"remember at most `N` idempotency keys; 0 uses the default of 100000")
	cmd.Flags().DurationVar((*time.Duration)(&f.deduplication.Window), "deduplication-window", 0,
		"remember an idempotency key for `TIME`; 0 uses the default of 10m")
	f.delivery.add(cmd)
	cmd.Flags().StringVar(&f.virtualHost, "virtual-host", "",
		"the AMQP virtual `HOST` of the queue, which the routing keys of its dead letters leave out")
	cmd.Flags().BoolVar(&f.omitDeliveryCount, "omit-delivery-count", false,
		"leave the header x-delivery-count out of redeliveries over AMQP")
	cmd.Flags().DurationVar((*time.Duration)(&f.lifetime.Expires), "expires", 0,
		"delete the queue with its messages once it has been unused for `TIME`")
	cmd.Flags().BoolVar(&f.lifetime.AutoDelete, "auto-delete", false,
		"delete a queue 5s after its last consumer has left, or an exchange with its last binding")
	cmd.Flags().StringVar((*string)(&f.exchange.Type), "type", "direct",
		"`TYPE` of an exchange: direct, fanout, topic or headers")
	cmd.Flags().BoolVar(&f.exchange.Internal, "internal", false,
		"let an exchange take messages only from other exchanges, and dead letters")
	cmd.Flags().StringVar(&f.exchange.AlternateExchange, "alternate-exchange", "",
		"pass the messages that no binding of an exchange matches to `EXCHANGE`")
	_ = cmd.RegisterFlagCompletionFunc("durability", completeFlag("flushed", "written")) // the flag exists
	_ = cmd.RegisterFlagCompletionFunc("compression", completeFlag("none", "s2", "zstd"))
	_ = cmd.RegisterFlagCompletionFunc("type", completeFlag("direct", "fanout", "topic", "headers"))
}

// specFlags are the flags that set a field of the queue's spec.
var specFlags = append([]string{
	"messages", "bytes", "message-bytes", "replicas", "durability", "compression", "drain-deadline", "group-messages",
	"deduplication-keys", "deduplication-window", "expires", "virtual-host", "omit-delivery-count",
}, policyFlagNames...)

func (f *createFlags) manifests(cmd *cobra.Command, args []string) ([]*adminclient.Manifest, error) {
	isExchange := len(args) > 0 && strings.HasPrefix(args[0], "exchange")
	for _, flag := range []string{"type", "internal", "alternate-exchange"} {
		if cmd.Flags().Changed(flag) && !isExchange {
			return nil, fmt.Errorf("--%s requires `create exchange NAME`; nothing was changed", flag)
		}
	}
	queueFlag := slices.IndexFunc(specFlags, cmd.Flags().Changed)
	if len(f.files) > 0 {
		if queueFlag >= 0 {
			return nil, fmt.Errorf("--%s requires `create queue NAME` and cannot be used with -f; nothing was changed",
				specFlags[queueFlag])
		}
		if cmd.Flags().Changed("auto-delete") {
			return nil, errors.New("--auto-delete cannot be used with -f; nothing was changed")
		}
		if len(args) > 0 {
			return nil, errors.New("specify either -f FILE or `queue NAME`, not both; nothing was changed")
		}
		return manifest.Read(f.files)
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
		return nil, errors.New("create takes `queue NAME` or `exchange NAME`, or -f FILE for anything else; nothing was " +
			"changed")
	case isExchange && queueFlag >= 0:
		return nil, fmt.Errorf("--%s applies to queues, and an exchange stores no messages; nothing was changed",
			specFlags[queueFlag])
	case isExchange:
		f.exchange.AutoDelete = f.lifetime.AutoDelete
		return []*adminclient.Manifest{adminclient.NewManifest(t.kind, t.names[0], f.exchange)}, nil
	}
	spec, err := f.spec(cmd)
	if err != nil {
		return nil, fmt.Errorf("%w; nothing was changed", err)
	}
	return []*adminclient.Manifest{{Kind: t.kind, Name: t.names[0], Spec: spec}}, nil
}

// spec encodes only the flags that were given, so that the node fills in the defaults.
func (f *createFlags) spec(cmd *cobra.Command) ([]byte, error) {
	spec, limits := map[string]any{}, map[string]any{}
	changed := cmd.Flags().Changed
	if changed("messages") {
		limits["messages"] = f.messages
	}
	if f.groupMessages != 0 {
		limits["groupMessages"] = f.groupMessages
	}
	for _, b := range []struct{ flag, key, text string }{
		{"bytes", "bytes", f.bytes}, {"message-bytes", "messageBytes", f.messageBytes},
	} {
		if !changed(b.flag) {
			continue
		}
		n, err := parseSize(b.text)
		if err != nil {
			return nil, fmt.Errorf("--%s: %w", b.flag, err)
		}
		limits[b.key] = n
	}
	if len(limits) > 0 {
		spec["limits"] = limits
	}
	if changed("replicas") {
		spec["replicas"] = f.replicas
	}
	if changed("durability") {
		spec["durability"] = f.durability
	}
	if changed("compression") {
		spec["compression"] = f.compression
	}
	if f.virtualHost != "" {
		spec["virtualHost"] = f.virtualHost
	}
	if f.omitDeliveryCount {
		spec["omitDeliveryCount"] = true
	}
	if changed("drain-deadline") {
		spec["drainDeadline"] = f.drain.String()
	}
	if f.deduplication != (control.Deduplication{}) {
		spec["deduplication"] = f.deduplication
	}
	if f.lifetime != (control.Lifetime{}) {
		spec["lifetime"] = f.lifetime
	}
	if err := f.delivery.check(cmd); err != nil {
		return nil, err
	}
	if changed("dead-letter-routing-key") && f.delivery.policy.DeadLetterRoutingKey == "" {
		f.delivery.policy.DeadLetterEmptyKey = true
	}
	if changed("max-length-bytes") {
		var err error
		if f.delivery.policy.MaxLengthBytes, err = parseSize(f.delivery.maxLengthBytes); err != nil {
			return nil, fmt.Errorf("--max-length-bytes: %w", err)
		}
	}
	if !f.delivery.policy.IsZero() {
		spec["delivery"] = f.delivery.policy
	}
	return json.Marshal(spec)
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

// policyFlags are the flags of `create queue` that set spec.delivery.
type policyFlags struct {
	policy         control.DeliveryPolicy
	maxLengthBytes string
}

var policyFlagNames = []string{
	"max-attempts", "backoff", "max-backoff", "ack-timeout", "dead-letter-queue", "ttl", "single-active-consumer",
	"dead-letter-exchange", "dead-letter-routing-key", "dead-letter-empty-key", "max-length", "max-length-bytes",
	"group-concurrency",
}

func (f *policyFlags) add(cmd *cobra.Command) {
	p, flags := &f.policy, cmd.Flags()
	flags.Uint64Var(&p.MaxAttempts, "max-attempts", 0, "give a message up after `N` failed deliveries; 0 is no limit")
	flags.DurationVar((*time.Duration)(&p.Backoff.Initial), "backoff", 0,
		"wait `TIME` before a released or timed-out message is delivered again")
	flags.DurationVar((*time.Duration)(&p.Backoff.Max), "max-backoff", 0,
		"double the backoff with each attempt, up to `TIME`")
	flags.DurationVar((*time.Duration)(&p.AckTimeout), "ack-timeout", 0,
		"take back a message that a consumer has not settled after `TIME`")
	flags.StringVar(&p.DeadLetterQueue, "dead-letter-queue", "",
		"move rejected, expired and given-up messages to `QUEUE` instead of removing them")
	flags.StringVar(&p.DeadLetterExchange, "dead-letter-exchange", "",
		"move each of those messages to the queues to which `EXCHANGE` routes it")
	flags.StringVar(&p.DeadLetterRoutingKey, "dead-letter-routing-key", "",
		"route dead messages by `KEY` instead of their own routing keys")
	flags.BoolVar(&p.DeadLetterEmptyKey, "dead-letter-empty-key", false, "route dead messages by the empty routing key")
	flags.DurationVar((*time.Duration)(&p.TTL), "ttl", 0, "let a message expire `TIME` after its publish")
	flags.Uint64Var(&p.MaxLength, "max-length", 0, "keep at most `N` ready messages, and drop the oldest; 0 is no limit")
	flags.StringVar(&f.maxLengthBytes, "max-length-bytes", "", "likewise for `N` bytes of their bodies")
	flags.Uint64Var(&p.GroupConcurrency, "group-concurrency", 0,
		"deliver at most `N` messages of one message group at once; 1 keeps each group in order")
	flags.BoolVar(&p.SingleActiveConsumer, "single-active-consumer", false,
		"deliver only to the consumer that has been attached longest")
}

// check refuses flags that have no effect as they are given. The node checks the values.
func (f *policyFlags) check(cmd *cobra.Command) error {
	switch p := &f.policy; {
	case p.Backoff.Max != 0 && p.Backoff.Initial == 0:
		return errors.New("--max-backoff needs --backoff, the first delay")
	case cmd.Flags().Changed("dead-letter-queue") && p.DeadLetterQueue == "":
		return errors.New("--dead-letter-queue is empty; name a queue, or leave the flag out")
	case cmd.Flags().Changed("dead-letter-exchange") && p.DeadLetterExchange == "":
		return errors.New("--dead-letter-exchange is empty; name an exchange, or " + control.DefaultExchange +
			" for the default one")
	}
	return nil
}
