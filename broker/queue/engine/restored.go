package engine

import (
	"bytes"
	"fmt"
	"math"

	"weida/broker/queue"
	"weida/broker/wire"
)

// This file holds what only an admin's producer may do: restore a message, and name a message's origin.

// SetClient names who reports whether the producer's client has the role admin now. Without the call, it has not.
func (p *Producer) SetClient(client interface{ IsAdmin() bool }) { p.client = client }

func (p *Producer) ofAdmin() bool { return p.client != nil && p.client.IsAdmin() }

var deadReasons = map[string]queue.DeadReason{
	wire.ReasonRejected: queue.DeadRejected, wire.ReasonMaxAttempts: queue.DeadMaxAttempts,
	wire.ReasonExpired: queue.DeadExpired, wire.ReasonMaxLength: queue.DeadMaxLength,
}

// IsAutomatic reports whether a message can die for a reason without a consumer.
func IsAutomatic(reason string) bool {
	return reason == wire.ReasonExpired || reason == wire.ReasonMaxLength
}

// checkRestored refuses a restored message that the client may not publish, or that no queue can have held.
func (p *Producer) checkRestored(f *wire.Publish) *wire.Error {
	r := f.Restored
	switch reason := deadReasons[r.Dead]; {
	case !p.ofAdmin():
		return &wire.Error{Code: wire.NotAllowed, Detail: "A restore needs the role admin"}
	case f.Place != nil && !read(p.q, (*queue.State).KeepsHistory):
		return &wire.Error{Code: wire.NoHistory}
	case f.Place != nil && !placeOf(f).Valid():
		return &wire.Error{Code: wire.OutOfRange, Detail: "No message of a history has that offset and time"}
	case r.Dead == "":
	case reason == 0 || r.Attempts == 0 && !IsAutomatic(r.Dead) || r.Attempts > math.MaxUint32:
		return &wire.Error{Code: wire.OutOfRange, Detail: fmt.Sprintf(
			"No message is dead with the reason %.40q after %d attempts", r.Dead, r.Attempts)}
	case f.Delay|f.TTL != 0:
		return &wire.Error{Code: wire.OutOfRange, Detail: "A dead message has no delay and no time to live"}
	}
	return nil
}

// checkCopiedTo refuses a list of targets that does not rise, or whose message is not dead.
func checkCopiedTo(f *wire.Publish) *wire.Error {
	valid := f.Restored != nil && f.Restored.Dead != ""
	for i := 1; i < len(f.CopiedTo); i++ {
		valid = valid && f.CopiedTo[i-1] < f.CopiedTo[i]
	}
	if !valid {
		return &wire.Error{Code: wire.OutOfRange, Detail: "Only a dead message has copies, and their uids must rise"}
	}
	return nil
}

// describeRestored completes the command that publishes f.
func (p *Producer) describeRestored(c *queue.Command, f *wire.Publish) {
	r := f.Restored
	// A value may contain the key too. The message then has no origin, so its trust does not matter.
	c.TrustedOrigin = bytes.Contains(f.Headers, []byte(wire.HeaderOriginQueue)) && (r == nil || !r.UntrustedOrigin) &&
		p.ofAdmin()
	if r == nil {
		return
	}
	if c.Age, c.Dead = r.Age, deadReasons[r.Dead]; c.Dead != 0 {
		c.Attempt = r.Attempts
	}
	if len(f.CopiedTo) > 0 {
		c.CopiedTo = new(queue.Offsets(f.CopiedTo))
	}
	if f.Place != nil {
		c.Restored = placeOf(f)
	}
}

func placeOf(f *wire.Publish) *queue.RestoredPlace {
	return &queue.RestoredPlace{Offset: f.Place.Offset, Wall: int64(f.Place.Time), Settled: f.Place.Settled}
}
