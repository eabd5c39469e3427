package definitions

import (
	"math"
	"slices"
	"strconv"
	"time"

	"weida/broker/control"
	"weida/internal/cluster/feature"
	"weida/internal/text/input"
	"weida/internal/text/input/document"
)

// This file sets the times, the lengths and the delivery limit of a queue.

// unlimited is the value of a limit that is not set.
const unlimited = math.MaxUint64

// The values of overflow.
const (
	dropHead         = "drop-head"
	rejectPublish    = "reject-publish"
	rejectPublishDLX = "reject-publish-dlx"
)

// limitOf reads the value of a key. A negative delivery limit is none.
func limitOf(key string, v document.Value) (uint64, error) {
	if v.IsNull() || key == keyDeliveryLimit && v.Kind() == document.Number && v.Text()[0] == '-' {
		return unlimited, nil
	}
	n, err := input.ParseUint(v.Text())
	if err != nil || v.Kind() != document.Number {
		return 0, v.Expected("a whole number of 0 or more, without quotes")
	}
	return n, nil
}

// limit returns the lowest of the argument and the policies, as RabbitMQ does. A value above most is none.
func (b *queueBuilder) limit(key string, most uint64) (uint64, error) {
	var values []uint64
	for _, v := range []document.Value{b.argument(key), b.policy.Field(key), b.operator.Field(key)} {
		n, err := limitOf(key, v)
		if err != nil {
			return 0, err
		}
		values = append(values, n)
	}
	n := slices.Min(values)
	if !b.argument(key).IsNull() && n != values[0] && b.overruled(key, b.argument(key).Text(), strconv.FormatUint(n, 10)) {
		n = values[0]
	}
	if n > most && n != unlimited {
		b.remark("%s is left out, because it is above %d", key, most)
		return unlimited, nil
	}
	return n, nil
}

// overruled notes that a policy changes a stated argument, and reports whether the argument is kept all the same.
func (b *queueBuilder) overruled(key, stated, policy string) (keep bool) {
	if b.o.KeepArguments {
		b.remark("it keeps x-%s %s, where RabbitMQ uses a policy's %s", key, stated, policy)
	} else {
		b.remark("a policy changes x-%s from %s to %s, so a declare with the former is refused; change the "+
			"application, or pass --keep-arguments", key, stated, policy)
	}
	return b.o.KeepArguments
}

func (b *queueBuilder) setTimes() error {
	for _, t := range []struct {
		key   string
		field *control.Duration
	}{
		{keyTTL, &b.spec.Delivery.TTL},
		{keyConsumerTimeout, &b.spec.Delivery.AckTimeout},
		{keyExpires, &b.spec.Lifetime.Expires},
	} {
		n, err := b.limit(t.key, feature.LongTimeMaxMS)
		if err != nil {
			return err
		}
		if n != unlimited {
			*t.field = control.Duration(max(time.Duration(n)*time.Millisecond, control.DelayMin))
		}
	}
	return nil
}

func (b *queueBuilder) setDeliveryLimit() error {
	n, err := b.limit(keyDeliveryLimit, control.AttemptsMax-1)
	if err == nil && n != unlimited {
		b.spec.Delivery.MaxAttempts = n + 1 // RabbitMQ counts redeliveries
	}
	return err
}

// rejects reports whether a full queue refuses messages. In a quorum queue, a policy wins over the argument.
func (b *queueBuilder) rejects() (bool, error) {
	stated, v := b.argument(keyOverflow), b.setting(keyOverflow)
	if b.queueType == quorum {
		v = firstSet(b.operator.Field(keyOverflow), b.policy.Field(keyOverflow), stated)
	}
	for _, one := range []document.Value{stated, v} {
		if !one.IsNull() && !slices.Contains([]string{dropHead, rejectPublish, rejectPublishDLX}, one.Text()) {
			return false, one.Expected("drop-head, reject-publish or reject-publish-dlx")
		}
	}
	statesLength := !firstSet(b.argument(keyMaxLength), b.argument(keyMaxLengthBytes)).IsNull()
	if stated.Text() == rejectPublish && v.Text() == dropHead && statesLength &&
		b.overruled(keyOverflow, rejectPublish, dropHead) {
		v = stated
	}
	if stated.Text() == rejectPublishDLX {
		b.remark("a declare with x-overflow %s is refused; use %s", rejectPublishDLX, rejectPublish)
	}
	if v.Text() == rejectPublishDLX {
		b.remark("a message that it refuses is no dead letter")
	}
	return !v.IsNull() && v.Text() != dropHead, nil
}

func (b *queueBuilder) setLengths() error {
	rejects, err := b.rejects()
	if err != nil {
		return err
	}
	for _, l := range []struct {
		key            string
		drops, refuses *uint64
		least          uint64 // of refuses
	}{
		{keyMaxLength, &b.spec.Delivery.MaxLength, &b.spec.Limits.Messages, 1},
		{keyMaxLengthBytes, &b.spec.Delivery.MaxLengthBytes, &b.spec.Limits.Bytes, control.MessageOverhead},
	} {
		n, err := b.limit(l.key, math.MaxInt64-control.MessageOverhead)
		if err != nil {
			return err
		}
		if n == unlimited {
			continue
		}
		if rejects {
			if *l.refuses = max(n, l.least); n < l.least {
				b.remark("%s is raised from %d to %d, and a declare with the former is refused", l.key, n, l.least)
			}
		}
		// A declare that does not itself ask for refusals is compared with drops. The queue is full before it drops.
		if !rejects || !b.argument(l.key).IsNull() && b.argument(keyOverflow).Text() != rejectPublish {
			*l.drops = max(n, 1)
		}
	}
	return nil
}
