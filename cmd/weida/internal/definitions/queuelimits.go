package definitions

import (
	"math"
	"slices"
	"strconv"

	"weida/internal/rabbitspec"
	"weida/internal/text/input"
	"weida/internal/text/input/document"
)

// This file applies the policies to the times, the lengths and the delivery limit of a queue.

// unlimited is the value of a limit that is not set.
const unlimited = math.MaxUint64

// limitKeys are the keys of which the lowest value counts.
var limitKeys = []string{keyTTL, keyConsumerTimeout, keyExpires, keyMaxLength, keyMaxLengthBytes, keyDeliveryLimit}

// The values of overflow.
const (
	dropHead         = "drop-head"
	rejectPublish    = rabbitspec.RejectPublish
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

// limit returns the lowest of the argument and the policies, as RabbitMQ does.
func (b *queueBuilder) limit(key string) (uint64, error) {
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

// stateLimits must follow stateOverflow, on which the lowest lengths depend.
func (b *queueBuilder) stateLimits() error {
	for _, key := range limitKeys {
		n, err := b.limit(key)
		if err != nil {
			return err
		}
		b.omit(key)
		switch least, most := b.declare.Range("x-" + key); {
		case n > uint64(most):
			if n != unlimited {
				b.remark("%s is left out, because it is above %d", key, most)
			}
			if key == keyDeliveryLimit && !b.argument(key).IsNull() { // the queue still counts deliveries
				b.state(key, rabbitspec.Integer, "-1")
			}
		case int64(n) < least:
			b.remark("%s is raised from %d to %d, and a declare with the former is refused", key, n, least)
			b.state(key, rabbitspec.Integer, strconv.FormatInt(least, 10))
		default:
			b.state(key, rabbitspec.Integer, strconv.FormatUint(n, 10))
		}
	}
	return nil
}

// stateOverflow settles whether a full queue refuses messages. In a quorum queue, a policy wins over the argument.
func (b *queueBuilder) stateOverflow() error {
	stated, v := b.argument(keyOverflow), b.setting(keyOverflow)
	if b.queueType == quorum {
		v = firstSet(b.operator.Field(keyOverflow), b.policy.Field(keyOverflow), stated)
	}
	for _, one := range []document.Value{stated, v} {
		if !one.IsNull() && !slices.Contains([]string{dropHead, rejectPublish, rejectPublishDLX}, one.Text()) {
			return one.Expected("drop-head, reject-publish or reject-publish-dlx")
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
	if b.omit(keyOverflow); !v.IsNull() && v.Text() != dropHead {
		b.state(keyOverflow, rabbitspec.String, rejectPublish)
	}
	return nil
}

// matchStatedLengths serves an application that states a length and not the refusals that its queue has. Its declare
// is compared with the lengths at which a queue drops messages. The queue is full before it drops.
func (b *queueBuilder) matchStatedLengths() error {
	if b.argument(keyOverflow).Text() == rejectPublish {
		return nil
	}
	b.omit(keyOverflow)
	dropping, err := b.declare.Spec(b.in.prefix)
	if !b.argument(keyMaxLength).IsNull() {
		b.spec.Delivery.MaxLength = dropping.Delivery.MaxLength
	}
	if !b.argument(keyMaxLengthBytes).IsNull() {
		b.spec.Delivery.MaxLengthBytes = dropping.Delivery.MaxLengthBytes
	}
	return err
}
