package mover

import (
	"fmt"
	"strings"

	"weida/broker/wire"
	"weida/broker/wire/retry"
)

// moveFailure is why a step of a move did not succeed.
type moveFailure struct {
	code wire.Code
	text string // for an operator
	// takenBack says that the move has ended, and its remaining messages are in this queue again.
	takenBack bool
	offset    uint64 // with takenBack: of the message that failed

	detail   string         // of the target's error
	ofTarget bool           // the target has refused, or has not answered
	circles  bool           // the message would return to a queue in which it has died
	blocked  *blockedTarget // set if this is the remembered failure of a blocked target
}

// unfit reports whether the failure is due to one message.
func (f *moveFailure) unfit() bool { return f.code == wire.TooLarge || f.code == wire.BodyDamaged }

// exceedsLimit reports whether the target has no room for a message, or takes none of its size.
func (f *moveFailure) exceedsLimit() bool { return f.code == wire.QueueFull || f.code == wire.TooLarge }

// isRefusal reports whether the target itself has refused a message, for its limits or because it is being deleted.
func (f *moveFailure) isRefusal() bool {
	return f.unfit() || f.code == wire.QueueFull || f.code == wire.QueueClosing || f.code == wire.QueueDeleted
}

// withDeadLetterAdvice adds what an operator can do if the target is a dead-letter queue. f may be nil.
func (f *moveFailure) withDeadLetterAdvice() *moveFailure {
	if f == nil || !f.exceedsLimit() {
		return f
	}
	advised := *f
	advised.text += ", or name another dead-letter queue"
	return &advised
}

func failure(code wire.Code, format string, args ...any) *moveFailure {
	return &moveFailure{code: code, text: fmt.Sprintf(format, args...)}
}

func sourceFailure(err *wire.Error) *moveFailure {
	return &moveFailure{code: err.Code, text: "this queue's log does not take the move: " + describe(err)}
}

// targetFailure describes the error of a producer on the target, or of one of its messages.
func targetFailure(name string, err *wire.Error) *moveFailure {
	f := describeTargetError(name, err)
	f.ofTarget, f.detail = true, err.Detail
	return f
}

func describeTargetError(name string, err *wire.Error) *moveFailure {
	switch err.Code {
	case wire.QueueFull:
		return failure(err.Code, "the queue %q is full; consume its messages or raise its limits or its quota", name)
	case wire.QueueClosing, wire.QueueDeleted:
		return failure(err.Code, "the queue %q is being deleted; create it again when it is gone", name)
	case wire.TooLarge:
		return failure(err.Code, "a message is too large for the queue %q (%s); raise its limits.messageBytes or "+
			"the nodes' messageMax", name, sentence(err.Detail))
	case wire.NotOffered, wire.NotReached:
		return failure(err.Code, "too few replicas of the queue %q confirm (%s); start its nodes or add some, and see "+
			"`weida status`", name, sentence(err.Detail))
	default:
		return failure(err.Code, "the queue %q is unavailable: %s", name, describe(err))
	}
}

// isTransient reports whether the failure is usual while a queue starts or changes its leader.
func (f *moveFailure) isTransient() bool {
	return f.code == wire.ProducerFenced || // by the mover of this queue's next leader
		retry.Has(f.code, retry.LeaderMoved|retry.NodeStops|retry.ConnectionLost|retry.NotOpen)
}

// describe gives an error's meaning and detail without its remedy, which is meant for a client.
func describe(err *wire.Error) string {
	info, _ := wire.Lookup(err.Code)
	text := sentence(info.Meaning)
	if err.Detail != "" {
		text += " (" + sentence(err.Detail) + ")"
	}
	return fmt.Sprintf("%s [E%d]", text, uint64(err.Code))
}

// sentence makes a sentence a part of another one.
func sentence(s string) string {
	if s != "" && 'A' <= s[0] && s[0] <= 'Z' {
		s = strings.ToLower(s[:1]) + s[1:]
	}
	return strings.TrimSuffix(s, ".")
}
