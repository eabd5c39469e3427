package queue

import (
	"encoding/binary"
	"fmt"

	"weida/internal/varint"
)

// A command is encoded as its kind, the fields of that kind, and an optional extension block (see extension.go). The
// options are the fields that cluster version 5 added to older kinds. A command that has any starts with the byte
// withOptions, and has them before its extension block.

// Append appends the encoded command to dst. Body, Length, Large and Digest are not encoded; the log's commit record
// has them. But see Codec.
func (c *Command) Append(dst []byte) []byte {
	options := c.hasOptions()
	if options {
		dst = append(dst, byte(withOptions))
	}
	dst = append(dst, byte(c.Kind))
	switch c.Kind {
	case Attach, Grant:
		dst = appendText(dst, c.Subscription)
		dst = varint.Append(dst, c.Session, c.Limit)
	case Detach, WithdrawCredit, CloseConsumer, DetachSparing:
		dst = appendText(dst, c.Subscription)
		dst = varint.Append(dst, c.Session)
	case Limit:
		dst = appendText(dst, c.Subscription)
		dst = varint.Append(dst, c.Limit)
	case Unsubscribe:
		dst = appendText(dst, c.Subscription)
	case Settle:
		dst = appendText(dst, c.Subscription)
		dst = varint.Append(dst, c.Session, c.Offset, c.Attempt, c.Term)
		dst = append(dst, byte(c.Verb))
	case Register, Retire, Claim:
		dst = appendText(dst, c.Producer)
		dst = append(dst, c.Identity[:]...)
		dst = varint.Append(dst, c.Session)
		if c.Kind == Claim {
			dst = varint.Append(dst, c.Instance, c.Resume)
		}
	case PublishClaimed:
		dst = varint.Append(dst, c.Slot, c.Seq, c.Low, c.Epoch)
	case PublishFrom:
		dst = varint.Append(dst, c.Slot, c.Seq, c.Low)
	case Configure:
		dst = varint.Append(dst, c.MaxMessages, c.MaxBytes)
		dst = varint.AppendBool(dst, c.Closed)
	case Purge, DetachBelow, Suspend:
		dst = varint.Append(dst, c.Session)
	case Tick:
		dst = binary.AppendVarint(varint.Append(dst, c.Time), c.Wall)
	case SetPolicy:
		dst = c.policy().append(dst)
	case Lease:
		dst = append(appendText(dst, c.Subscription), c.Identity[:]...)
		dst = varint.Append(dst, c.Session, c.Limit, c.Delay)
	case SettleLease:
		dst = varint.Append(append(dst, c.Identity[:]...), c.Session, c.Offset, c.Attempt, c.Term, c.Delay)
		dst = append(dst, byte(c.Verb))
	case BeginMove, EndDead, ForgetTarget, Owe, ForgetRouted:
		dst = varint.Append(dst, c.Session, c.Seq, c.Move.Target, uint64(len(c.Move.Offsets)))
		last := uint64(0)
		for _, offset := range c.Move.Offsets {
			dst, last = appendDifference(dst, offset-last), offset
		}
	case EndMove:
		dst = varint.Append(dst, c.Session, c.Seq, c.Limit)
	case AbortMove, ParkMove:
		dst = varint.Append(dst, c.Session, c.Seq)
	case EndSubscriptions:
		dst = varint.Append(appendText(dst, c.Subscription), c.Session, c.Idle)
	case EndProducers:
		dst = varint.Append(appendText(dst, c.Producer), c.Session, c.Idle)
	case WithdrawPoll:
		dst = varint.Append(append(dst, c.Identity[:]...), c.Session)
	case AcknowledgeLoss:
		dst = varint.Append(dst, c.Term)
	case HoldMoves, Pause:
		dst = varint.Append(dst, c.Delay)
	case StoreIndex, CutHistory:
		dst = varint.Append(dst, c.Offset)
	case ChangeReader:
		dst = varint.Append(c.Reader.append(append(dst, byte(c.Reader.Action))), c.Reader.Previous)
	default: // Publish, DetachAll, Keep, EndUnused, Resume and Remove have nothing but the kind
	}
	if options {
		dst = c.appendOptions(dst)
	}
	return c.appendExtensions(dst)
}

// Decode reads a command. It does not retain b.
func Decode(b []byte) (c Command, err error) {
	d := newDecoder(b)
	c.Kind = Kind(d.Byte())
	options := c.Kind == withOptions
	if options {
		c.Kind = Kind(d.Byte())
	}
	switch c.Kind {
	case Publish, DetachAll, Keep, EndUnused, Resume, Remove:
	case Attach, Grant:
		c.Subscription, c.Session, c.Limit = d.text(), d.Uint(), d.Uint()
	case Detach, WithdrawCredit, CloseConsumer, DetachSparing:
		c.Subscription, c.Session = d.text(), d.Uint()
	case Limit:
		c.Subscription, c.Limit = d.text(), d.Uint()
	case Unsubscribe:
		c.Subscription = d.text()
	case Settle:
		c.Subscription, c.Session = d.text(), d.Uint()
		c.Offset, c.Attempt, c.Term = d.Uint(), d.Uint(), d.Uint()
		c.Verb = Verb(d.Byte())
		if c.Verb < Accept || c.Verb > Withdraw || c.Verb == Extend && !options {
			d.Fail("an undefined verb")
		}
	case Register, Retire, Claim:
		c.Producer, c.Identity, c.Session = d.text(), d.identity(), d.Uint()
		if c.Kind == Claim {
			c.Instance, c.Resume = d.Uint(), d.Uint()
		}
		if c.Producer == "" {
			d.Fail("a producer without an id")
		}
	case PublishFrom:
		c.Slot, c.Seq, c.Low = d.Uint(), d.Uint(), d.Uint()
	case PublishClaimed:
		c.Slot, c.Seq, c.Low, c.Epoch = d.Uint(), d.Uint(), d.Uint(), d.Uint()
	case Configure:
		c.MaxMessages, c.MaxBytes, c.Closed = d.Uint(), d.Uint(), d.Bool()
	case Purge, DetachBelow, Suspend:
		c.Session = d.Uint()
	case Tick:
		c.Time, c.Wall = d.Uint(), d.Int()
	case SetPolicy:
		c.Policy = new(decodePolicy(&d))
	case Lease:
		c.Subscription, c.Identity = d.text(), d.identity()
		c.Session, c.Limit, c.Delay = d.Uint(), d.Uint(), d.Uint()
	case SettleLease:
		c.Identity, c.Session = d.identity(), d.Uint()
		c.Offset, c.Attempt, c.Term, c.Delay = d.Uint(), d.Uint(), d.Uint(), d.Uint()
		if c.Verb = Verb(d.Byte()); c.Verb < Accept || c.Verb > Withdraw {
			d.Fail("an undefined verb")
		}
	case BeginMove, EndDead, ForgetTarget, Owe, ForgetRouted:
		c.Session, c.Seq, c.Move = d.Uint(), d.Uint(), &MoveRequest{Target: d.Uint()}
		last := uint64(0)
		for n := d.Uint(); n > 0 && d.Err == nil; n-- {
			last += d.difference()
			c.Move.Offsets = append(c.Move.Offsets, last)
		}
	case EndMove:
		c.Session, c.Seq, c.Limit = d.Uint(), d.Uint(), d.Uint()
	case AbortMove, ParkMove:
		c.Session, c.Seq = d.Uint(), d.Uint()
	case EndSubscriptions:
		c.Subscription, c.Session, c.Idle = d.text(), d.Uint(), d.Uint()
	case EndProducers:
		c.Producer, c.Session, c.Idle = d.text(), d.Uint(), d.Uint()
	case WithdrawPoll:
		c.Identity, c.Session = d.identity(), d.Uint()
	case AcknowledgeLoss:
		c.Term = d.Uint()
	case HoldMoves, Pause:
		c.Delay = d.Uint()
	case StoreIndex, CutHistory:
		c.Offset = d.Uint()
	case ChangeReader:
		c.Reader = &ReaderChange{ReaderAction(d.Byte()), decodeReader(&d), d.Uint()}
		if c.Reader.Action < ReaderClaim || c.Reader.Action > ReaderDelete {
			d.Fail("an undefined action")
		}
	default:
		return Command{}, fmt.Errorf("queue: command of unknown kind %d", c.Kind)
	}
	if options {
		c.decodeOptions(&d)
	}
	if d.Err == nil && len(d.Rest) > 0 {
		c.decodeExtensions(&d)
	}
	if c.Kind == Remove && c.Selection == nil {
		d.Fail("no selection")
	}
	if d.Err != nil {
		return Command{}, fmt.Errorf("queue: command of kind %d: %w", c.Kind, d.Err)
	}
	return c, nil
}

// hasOptions reports whether the command is of an older kind and has newer fields.
func (c *Command) hasOptions() bool {
	switch c.Kind {
	case Publish, PublishFrom, PublishClaimed:
		return uint64(c.HeaderBytes)|c.Delay|c.TTL != 0
	case Settle:
		return c.Verb == Extend || c.Verb == Release && c.Delay != 0
	case Attach:
		return c.Identity != [32]byte{}
	case Retire:
		return c.Tombstone
	default:
		return false
	}
}

func (c *Command) appendOptions(dst []byte) []byte {
	switch c.Kind {
	case Settle:
		return varint.Append(dst, c.Delay)
	case Attach:
		return append(dst, c.Identity[:]...)
	case Retire: // the prefix says it all
		return dst
	default:
		dst = varint.Append(dst, uint64(c.HeaderBytes), c.Delay, c.TTL)
		if c.HeaderBytes > 0 {
			dst = appendOptionalDigest(dst, c.PayloadDigest)
		}
		return dst
	}
}

func (c *Command) decodeOptions(d *decoder) {
	switch c.Kind {
	case Settle:
		c.Delay = d.Uint()
	case Attach:
		c.Identity = d.identity()
	case Retire:
		c.Tombstone = true
	default:
		c.HeaderBytes, c.Delay, c.TTL = d.uint32(), d.Uint(), d.Uint()
		if c.HeaderBytes > 0 {
			c.PayloadDigest = d.optionalDigest()
		}
	}
	if !c.hasOptions() {
		d.Fail("options that are empty or belong to another kind")
	}
}
