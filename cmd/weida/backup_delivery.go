package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/internal/backup"
)

// This file holds what backup and restore do about headers, delays and dead letters.

// deadLetterQueueOf returns the dead-letter queue that a queue's spec names, or "".
func deadLetterQueueOf(spec json.RawMessage) string {
	var q control.QueueSpec
	if json.Unmarshal(spec, &q) != nil {
		return ""
	}
	return q.Delivery.DeadLetterQueue
}

// ttlOf returns the time to live in a queue's spec, or 0.
func ttlOf(spec json.RawMessage) time.Duration {
	var q control.QueueSpec
	if json.Unmarshal(spec, &q) != nil {
		return 0
	}
	return time.Duration(q.Delivery.TTL)
}

// chainLengths returns, for each queue, how many dead-letter queues follow it. specs has the specs by name.
func chainLengths(specs map[string]json.RawMessage) map[string]int {
	next := make(map[string]string)
	for name, spec := range specs {
		next[name] = deadLetterQueueOf(spec)
	}
	lengths := make(map[string]int)
	var measure func(name string) int
	measure = func(name string) int {
		if n, seen := lengths[name]; seen || next[name] == "" {
			return n
		}
		lengths[name] = 0 // ends a cycle, which only a forged file has
		lengths[name] = 1 + measure(next[name])
		return lengths[name]
	}
	for name := range specs {
		measure(name)
	}
	return lengths
}

// sortSourcesFirst puts each queue before its dead-letter queue. A message that moves during the backup is then in at
// least one of the copies.
func sortSourcesFirst(queues []*item) {
	specs := make(map[string]json.RawMessage, len(queues))
	for _, it := range queues {
		specs[it.Metadata.Name] = it.Spec
	}
	n := chainLengths(specs)
	slices.SortStableFunc(queues, func(a, b *item) int { return cmp.Compare(n[b.Metadata.Name], n[a.Metadata.Name]) })
}

// sortTargetsFirst puts each queue after its dead-letter queue, which is thus loaded before dead letters arrive.
func sortTargetsFirst(queues []*restoreStep) {
	specs := make(map[string]json.RawMessage, len(queues))
	for _, s := range queues {
		specs[s.manifest.name] = s.spec()
	}
	n := chainLengths(specs)
	slices.SortStableFunc(queues, func(a, b *restoreStep) int {
		return cmp.Compare(n[a.manifest.name], n[b.manifest.name])
	})
}

// noteRedrives adds a note to each queue from which messages were redriven since before was listed. Such a message may
// have moved to a queue that was copied already.
func (b *backupCommand) noteRedrives(ctx context.Context, before []*item, report *backupReport) {
	redriven := make(map[uint64]uint64) // by uid
	for _, it := range before {
		if it.Live != nil {
			redriven[it.Metadata.UID] = it.Live.Redriven
		}
	}
	after, err := b.api.list(ctx, queueKind)
	if err != nil { // the copies are complete, so the backup is kept
		fmt.Fprintf(os.Stderr, "cannot check whether messages were redriven during the backup: %v\n", err)
	}
	for _, it := range after {
		if n, known := redriven[it.Metadata.UID]; known && it.Live != nil && it.Live.Redriven > n {
			report.note(it.Kind, it.Metadata.Name, fmt.Sprintf("a redrive moved %s from it during the backup, which may "+
				"lack them; take another backup", amount(it.Live.Redriven-n, "message")))
		}
	}
}

func propertiesOf(m *client.Exported) backup.Properties {
	if m.Dead != "" {
		return backup.Properties{Headers: m.Headers, Dead: m.Dead, Attempts: m.Attempts}
	}
	return backup.Properties{Headers: m.Headers, Delay: m.Delay, TTL: m.TTL}
}

// setProperties gives a message that is restored to a queue its properties.
//
// A client cannot publish a dead message. Such a message gets a delay, so that no consumer receives it, and a time to
// live that ends at once. Its headers tell the mover the original reason and attempts. Without a dead-letter queue it
// would be removed, so it is then restored as ready.
func setProperties(m *client.Message, p *backup.Properties, queue string, hasDeadLetterQueue bool) {
	m.Headers, m.Delay, m.TTL = p.Headers, min(p.Delay, delayMax), min(p.TTL, delayMax)
	if p.TTL > delayMax+time.Second {
		m.TTL = 0 // only a queue's ttl is this long, and the queue applies it again
	}
	if p.Dead == "" || !hasDeadLetterQueue {
		return
	}
	m.Delay, m.TTL = delayMax, time.Millisecond
	m.Headers = append(
		slices.DeleteFunc(slices.Clone(p.Headers), func(h wire.Header) bool { return wire.IsDeadLetterHeader(h.Key) }),
		wire.Header{Key: wire.HeaderOriginQueue, Value: queue},
		wire.Header{Key: wire.HeaderReason, Value: p.Dead},
		wire.Header{Key: wire.HeaderAttempts, Value: strconv.FormatUint(p.Attempts, 10)},
	)
}

// checkProperties checks that the cluster takes the properties of a queue's messages. A cluster takes them if it takes
// a delivery policy, so a dry run of a spec with one tells.
func (p *restorePlanner) checkProperties(ctx context.Context, s *restoreStep) error {
	if s.queue.Dead > 0 && deadLetterQueueOf(s.spec()) == "" {
		s.note("it has no dead-letter queue, so what was dead is ready: %s", amount(s.queue.Dead, "message"))
	}
	if !s.queue.Extended || p.propertiesTaken {
		return nil
	}
	probe := &manifest{kind: queueKind, name: p.producer, spec: []byte(`{"delivery":{"ttl":"1s"}}`)}
	_, err := p.api.put(ctx, probe, control.Apply, nil, true)
	if refused, ok := errors.AsType[*apiError](err); ok {
		if !strings.Contains(refused.Detail, "spec.delivery") {
			return nil // the rest of the probe does not matter
		}
		return fmt.Errorf("its messages have headers, delays or times to live, which need cluster version %d; upgrade "+
			"all nodes", control.DeliveryVersion)
	}
	p.propertiesTaken = err == nil
	return err
}
