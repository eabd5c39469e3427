package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/spf13/pflag"

	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/broker/control/policyfield"
)

// queueFlags are the flags of `create` that only a queue takes.
type queueFlags struct {
	set   *pflag.FlagSet
	spec  control.QueueSpec
	sizes []sizeFlag
}

// sizeFlag is a flag whose text becomes a number of bytes in the spec.
type sizeFlag struct {
	name  string
	field *uint64
}

func (f *queueFlags) define() *pflag.FlagSet {
	f.set = pflag.NewFlagSet("queue", pflag.ContinueOnError)
	s, p := &f.spec, &f.spec.Delivery
	addReplicaFlags(f.set, &s.Replicas, &s.Durability)
	f.set.StringVar(&s.Pool, "pool", "",
		"share the group of `POOL`, and take its replicas and durability; '' joins no pool from defaults")
	f.set.StringVar((*string)(&s.Compression), "compression", "none", "compress bodies with `CODEC`: none, s2 or zstd")
	f.set.Uint64Var(&s.Limits.Messages, "messages", 0, "hold at most `N` messages; 0 uses the default")
	f.size(&s.Limits.Bytes, "bytes",
		"hold at most `N` bytes, counting 256 extra per message; accepts units such as 512Mi, 512MiB and 1GB")
	f.size(&s.Limits.MessageBytes, "message-bytes", "accept bodies of at most `N` bytes")
	f.duration(&s.DrainDeadline, "drain-deadline",
		"`TIME` that consumers get to drain the queue when it is deleted, such as 30s or 5m")
	f.set.Uint64Var(&s.Deduplication.Keys, "deduplication-keys", 0,
		"remember at most `N` idempotency keys; 0 uses the default of 100000")
	f.duration(&s.Deduplication.Window, "deduplication-window",
		"remember an idempotency key for `TIME`; 0 uses the default of 10m")
	f.duration(&s.Lifetime.Expires, "expires", "delete the queue with its messages once it has been unused for `TIME`")
	f.set.StringVar(&s.VirtualHost, "virtual-host", "",
		"the AMQP virtual `HOST` of the queue, which the routing keys of its dead letters leave out")
	f.set.BoolVar(&s.OmitDeliveryCount, "omit-delivery-count", false,
		"leave the header x-delivery-count out of redeliveries over AMQP")
	f.set.StringVar(&s.AcceptedArguments, "accepted-arguments", "",
		"let an AMQP declare state the arguments in `LIST`, such as x-max-length=100, whatever the queue has")
	f.set.Uint64Var(&s.PriorityLevels, "priority-levels", 0,
		"tell only the lowest `N` priorities apart; 1 keeps the order of publishing, and 0 is all")
	f.set.Uint64Var(&p.MaxAttempts, "max-attempts", 0, "give a message up after `N` failed deliveries; 0 is no limit")
	f.duration(&p.Backoff.Initial, "backoff", "wait `TIME` before a released or timed-out message is delivered again")
	f.duration(&p.Backoff.Max, "max-backoff", "double the backoff with each attempt, up to `TIME`")
	f.duration(&p.AckTimeout, "ack-timeout", "take back a message that a consumer has not settled after `TIME`")
	f.set.StringVar(&p.DeadLetterQueue, "dead-letter-queue", "",
		"move rejected, expired and given-up messages to `QUEUE` instead of removing them")
	f.set.StringVar(&p.DeadLetterExchange, "dead-letter-exchange", "",
		"move each of those messages to the queues to which `EXCHANGE` routes it")
	f.set.StringVar(&p.DeadLetterRoutingKey, "dead-letter-routing-key", "",
		"route dead messages by `KEY` instead of their own routing keys")
	f.set.BoolVar(&p.DeadLetterEmptyKey, "dead-letter-empty-key", false, "route dead messages by the empty routing key")
	f.duration(&p.TTL, "ttl", "let a message expire `TIME` after its publish")
	f.set.BoolVar(&p.SingleActiveConsumer, "single-active-consumer", false,
		"deliver only to the consumer that has been attached longest")
	for _, row := range policyfield.All {
		switch field := policyfield.At[control.QueueSpec](row.Path).Value(s).Addr().Interface(); row.Kind {
		case policyfield.Count:
			f.set.Uint64Var(field.(*uint64), row.Flag(), 0, row.Usage)
		case policyfield.Size:
			f.size(field.(*uint64), row.Flag(), row.Usage)
		case policyfield.Duration:
			f.duration(field.(*control.Duration), row.Flag(), row.Usage)
		case policyfield.Switch:
			f.set.BoolVar(field.(*bool), row.Flag(), false, row.Usage)
		}
	}
	return f.set
}

// addReplicaFlags adds the flags that a queue and a pool have.
func addReplicaFlags(set *pflag.FlagSet, replicas *int, durability *control.Durability) {
	set.IntVar(replicas, "replicas", 0, "keep `N` replicas; the default is 3 if there are three nodes, else 1")
	set.StringVar((*string)(durability), "durability", "flushed", "durability `LEVEL` of the replicas: flushed or written")
}

func (f *queueFlags) duration(field *control.Duration, name, usage string) {
	f.set.DurationVar((*time.Duration)(field), name, 0, usage)
}

func (f *queueFlags) size(field *uint64, name, usage string) {
	f.set.String(name, "", usage)
	f.sizes = append(f.sizes, sizeFlag{name, field})
}

// firstGiven returns the name of a flag that was given, or "".
func (f *queueFlags) firstGiven() (name string) {
	f.set.VisitAll(func(flag *pflag.Flag) {
		if flag.Changed && name == "" {
			name = flag.Name
		}
	})
	return name
}

// flagFields has the field of each flag that can have a default, apart from those of policyfield.All.
var flagFields = map[string]string{
	"compression": "compression", "messages": "limits.messages", "bytes": "limits.bytes",
	"message-bytes": "limits.messageBytes", "drain-deadline": "drainDeadline",
	"deduplication-keys": "deduplication.keys", "deduplication-window": "deduplication.window",
	"max-attempts": "delivery.maxAttempts", "backoff": "delivery.backoff", "ack-timeout": "delivery.ackTimeout",
	"ttl": "delivery.ttl", "single-active-consumer": "delivery.singleActiveConsumer", "pool": "pool",
}

// defaults keeps the QueueDefaults from each flag that was given, also if its value is 0.
func (f *queueFlags) defaults() *adminclient.Defaults {
	paths, d := maps.Clone(flagFields), new(adminclient.Defaults)
	for _, row := range policyfield.All {
		paths[row.Flag()] = row.Path
	}
	f.set.VisitAll(func(flag *pflag.Flag) {
		if path := paths[flag.Name]; flag.Changed && path != "" && path != "stream" {
			d.Keep = append(d.Keep, path)
		}
	})
	return d
}

// encode returns the spec as JSON. It refuses flags that have no effect as they are given. The node checks the values.
func (f *queueFlags) encode() (_ []byte, err error) {
	given, p := f.set.Changed, &f.spec.Delivery
	for _, size := range f.sizes {
		if !given(size.name) {
			continue
		}
		if *size.field, err = parseSize(f.set.Lookup(size.name).Value.String()); err != nil {
			return nil, fmt.Errorf("--%s: %w", size.name, err)
		}
	}
	switch {
	case p.Backoff.Max != 0 && p.Backoff.Initial == 0:
		return nil, errors.New("--max-backoff needs --backoff, the first delay")
	case given("dead-letter-queue") && p.DeadLetterQueue == "":
		return nil, errors.New("--dead-letter-queue is empty; name a queue, or leave the flag out")
	case given("dead-letter-exchange") && p.DeadLetterExchange == "":
		return nil, errors.New("--dead-letter-exchange is empty; name an exchange, or " + control.DefaultExchange +
			" for the default one")
	case given("dead-letter-routing-key") && p.DeadLetterRoutingKey == "":
		p.DeadLetterEmptyKey = true
	}
	return f.marshalGiven()
}

// marshalGiven leaves out the defaults of flags. The node resolves them.
func (f *queueFlags) marshalGiven() ([]byte, error) {
	var keys map[string]json.RawMessage
	all, err := json.Marshal(f.spec)
	if err = errors.Join(err, json.Unmarshal(all, &keys)); err != nil {
		return nil, err
	}
	for key, flag := range map[string]string{
		"replicas": "replicas", "durability": "durability", "compression": "compression", "drainDeadline": "drain-deadline",
	} {
		if !f.set.Changed(flag) {
			delete(keys, key)
		}
	}
	if delete(keys, "placement"); f.spec.Limits == (control.QueueLimits{}) {
		delete(keys, "limits")
	}
	return json.Marshal(keys)
}
