package declare

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"weida/broker/control"
	"weida/internal/text/shell"
)

// This file writes the commands that a node with `declare: check` suggests instead of making a change.

// Limits of the log lines about commands that fit no reply.
const (
	commandLinesPerSecond = 1
	commandLinesBurst     = 20
)

// reasonMax is what the reply text of an AMQP exception leaves for a command.
const reasonMax = 255 - len("ACCESS_REFUSED - ")

// command is a command of the program weida.
type command struct {
	verb     string
	operands []string
	flags    []string // each followed by its value, if it takes one
}

// String returns the command for a POSIX shell.
func (c command) String() string {
	words := slices.Concat(c.operands, c.flags)
	if slices.ContainsFunc(c.operands, func(s string) bool { return strings.HasPrefix(s, "-") }) {
		words = slices.Concat(c.flags, []string{"--"}, c.operands)
	}
	for i := range words {
		words[i] = shell.Quote(words[i])
	}
	return "weida " + c.verb + " " + strings.Join(words, " ")
}

// flag adds a flag with its value if the condition holds.
func (c *command) flag(cond bool, words ...string) {
	if cond {
		c.flags = append(c.flags, words...)
	}
}

func createQueueCommand(name string, spec *control.QueueSpec) command {
	c := command{verb: "create queue", operands: []string{name}}
	number := func(flag string, n uint64) { c.flag(n != 0, flag, strconv.FormatUint(n, 10)) }
	duration := func(flag string, d control.Duration) { c.flag(d != 0, flag, time.Duration(d).String()) }
	p := &spec.Delivery
	c.flag(spec.Replicas != 0, "--replicas", strconv.Itoa(spec.Replicas))
	c.flag(spec.Durability != control.Flushed, "--durability", string(spec.Durability))
	c.flag(spec.Lifetime.AutoDelete, "--auto-delete")
	duration("--expires", spec.Lifetime.Expires)
	number("--messages", spec.Limits.Messages)
	number("--bytes", spec.Limits.Bytes)
	number("--max-length", p.MaxLength)
	number("--max-length-bytes", p.MaxLengthBytes)
	c.flag(p.MaxLengthZero, "--max-length-zero")
	c.flag(p.MaxLengthBytesZero, "--max-length-bytes-zero")
	c.flag(p.RejectPublish, "--reject-publish")
	c.flag(p.RejectPublishDLX, "--reject-publish-dlx")
	number("--group-concurrency", p.GroupConcurrency)
	number("--group-messages", spec.Limits.GroupMessages)
	duration("--ttl", p.TTL)
	c.flag(p.TTLZero, "--ttl-zero")
	duration("--ack-timeout", p.AckTimeout)
	duration("--failed-retry-delay", p.FailedRetryDelay)
	duration("--returned-retry-delay", p.ReturnedRetryDelay)
	duration("--max-retry-delay", p.MaxRetryDelay)
	number("--max-attempts", p.MaxAttempts)
	c.flag(p.SingleActiveConsumer, "--single-active-consumer")
	c.flag(p.DeadLetterQueue != "", "--dead-letter-queue", p.DeadLetterQueue)
	c.flag(p.DeadLetterExchange != "", "--dead-letter-exchange", p.DeadLetterExchange)
	key, fixed := p.DeadLetterKey()
	c.flag(fixed, "--dead-letter-routing-key", key)
	c.flag(p.KeepUnroutable, "--keep-unroutable")
	c.flag(spec.VirtualHost != "", "--virtual-host", spec.VirtualHost)
	c.flag(spec.OmitDeliveryCount, "--omit-delivery-count")
	number("--priority-levels", spec.PriorityLevels)
	c.flag(spec.Stream, "--stream")
	duration("--history-age", spec.History.Age)
	number("--history-bytes", spec.History.Bytes)
	return c
}

func createExchangeCommand(name string, spec control.ExchangeSpec) command {
	c := command{verb: "create exchange", operands: []string{name}, flags: []string{"--type", string(spec.Type)}}
	c.flag(spec.AutoDelete, "--auto-delete")
	c.flag(spec.Delayed, "--delayed")
	c.flag(spec.HashHeader != "", "--hash-header", spec.HashHeader)
	c.flag(spec.HashProperty != "", "--hash-property", spec.HashProperty)
	c.flag(spec.Internal, "--internal")
	c.flag(spec.AlternateExchange != "", "--alternate-exchange", spec.AlternateExchange)
	return c
}

func deleteCommand(kind, name string) command {
	return command{verb: "delete " + kind, operands: []string{name}}
}

// bindCommand returns a command with the verb bind or unbind.
func bindCommand(verb, source string, b control.Binding) command {
	// The command reads a kind before a name. Without one, it would misread names that begin with a kind.
	withKind := func(kind, name string) string {
		if strings.HasPrefix(name, "queue/") || strings.HasPrefix(name, "exchange/") {
			return kind + name
		}
		return name
	}
	c := command{verb: verb, operands: []string{withKind("exchange/", source), withKind("queue/", b.Queue)}}
	if b.Exchange != "" {
		c.operands[1] = "exchange/" + b.Exchange
	}
	c.flag(b.Key != "", "--key", b.Key)
	c.flag(b.Match != "", "--match", b.Match)
	for _, name := range slices.Sorted(maps.Keys(b.Headers)) {
		c.flag(true, "--header", name+"="+b.Headers[name])
		c.flag(b.Types[name] != "", "--header-type", name+"="+b.Types[name])
	}
	return c
}

// refuseWithCommand returns the error for a change that is not allowed. A command is never cut short:
// if the reply text has no room for it, it goes to the log.
func (s *Scope) refuseWithCommand(fact string, cmd command) error {
	why := fact + ", and the node has amqp.declare: check; "
	for _, lead := range []string{why + "set that to admin, or ", why, fact + "; ", ""} {
		if e := refuse(AccessRefused, "%srun: %v", lead, cmd); len(e.Error()) <= reasonMax {
			return e
		}
	}
	if s.commandLines.Allow() {
		s.Log.Warn("a declare needs a command that is too long for its reply", "who", s.Caller().Who.String(),
			"from", strings.TrimPrefix(s.From, "amqp://"), "command", cmd.String())
	}
	return refuse(AccessRefused, "%sthe node's log has the long `weida %s` command", why, cmd.verb)
}

// NeedsMayChange returns the error for something that no command can prepare.
func NeedsMayChange(what string) error {
	return refuse(AccessRefused, "%s needs amqp.declare: admin in the node file", what)
}
