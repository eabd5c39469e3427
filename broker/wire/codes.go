package wire

import (
	"fmt"
	"strconv"
	"strings"
)

// Code identifies an error in the table Codes. Numbers are never reused; 0 means no error.
type Code uint64

// Retry says when the same request may be sent again.
type Retry string

// The retry classes.
const (
	RetryNow   Retry = "same node now"
	RetryLater Retry = "same node later"
	RetryOther Retry = "other node"
	RetryFix   Retry = "fix the request"
	RetryNever Retry = "never"
)

// The codes.
const (
	OK               Code = 0
	UnknownQueue     Code = 1001
	TooLarge         Code = 1002
	NotOffered       Code = 1003
	NoLevel          Code = 1004
	InFlightExceeded Code = 1005
	BadSequence      Code = 1006
	SequenceRetired  Code = 1007
	UnknownProducer  Code = 1008
	TooManyProducers Code = 1009
	ProducerOwned    Code = 1010
	QueueFull        Code = 1011
	QueueClosing     Code = 1012
	SequenceTooFar   Code = 1013
	NotReached       Code = 1014
	ProducerFenced   Code = 1015
	SequenceConflict Code = 1016
	BadHeaders       Code = 1017
	HeadersTooLarge  Code = 1018
	OutOfRange       Code = 1019
	NeedsUpgrade     Code = 1020
	KeyConflict      Code = 1021
	BadKey           Code = 1022
	UnknownExchange  Code = 1023
	Unroutable       Code = 1024
	PartlyStored     Code = 1025
	TooManyTargets   Code = 1026
	BadRoutingKey    Code = 1027
	BadGroup         Code = 1028
	NoHistory        Code = 1029
	IsStream         Code = 1030
	Malformed        Code = 1101
	BodyMismatch     Code = 1102
	BodyBroken       Code = 1103
	NotAllowed       Code = 1201
	DiskFull         Code = 2001
	ReadOnly         Code = 2002
	Overloaded       Code = 2003
	Stopping         Code = 2004
	StoreFailed      Code = 2005
	StoreRefused     Code = 2006
	NotReady         Code = 2007
	NoQuorum         Code = 2008
	LedElsewhere     Code = 2009
	LeaderChanged    Code = 2010
	ForwardBroken    Code = 2011
	Uncommitted      Code = 2012
	StaleSettle      Code = 3001
	Superseded       Code = 3002
	BodyDamaged      Code = 3003
	TooManySubs      Code = 3004
	QueueDeleted     Code = 3005
	Unsubscribed     Code = 3006
	InExclusiveUse   Code = 3007
	HistoryGap       Code = 3008
	ReaderConflict   Code = 3009
	ConnectionLost   Code = 4001
	Untrusted        Code = 4002

	Conflict              Code = 5001
	AlreadyExists         Code = 5002
	InvalidResource       Code = 5003
	NoSuchResource        Code = 5004
	BeingDeleted          Code = 5005
	RegistryFull          Code = 5006
	NotCommitted          Code = 5007
	MutationIndeterminate Code = 5008
	BadRequest            Code = 5009
	WatchCompacted        Code = 5010
	ChangePending         Code = 5011
	Unsafe                Code = 5012
	NoGroup               Code = 5013
	NotLeader             Code = 5014
	MessagesDisabled      Code = 5015
	SlowRequest           Code = 5016
	MessageUnavailable    Code = 5017
	OverQuota             Code = 5018
	NeedsConsent          Code = 5019
)

// Info is one row of the table.
type Info struct {
	Code    Code
	Name    string
	Meaning string // what happened
	Effect  string // what it means for the data
	Remedy  string // what to do
	Retry   Retry
}

// Lookup returns a code's row.
func Lookup(c Code) (Info, bool) {
	for _, i := range Codes {
		if i.Code == c {
			return i, true
		}
	}
	return Info{}, false
}

func (c Code) String() string {
	if c == OK {
		return "ok"
	}
	if i, ok := Lookup(c); ok {
		return i.Name
	}
	return fmt.Sprintf("code %d", uint64(c))
}

// Error is a code with the details of one occurrence.
type Error struct {
	Code   Code
	Detail string
	To     *Redirect // with LedElsewhere, the node to ask, if it is known
}

// Frame returns the frame that ends a stream with e: a Redirect if e names a node, otherwise an ErrorFrame.
func (e *Error) Frame() Frame {
	if e.To != nil {
		return e.To
	}
	return &ErrorFrame{Code: e.Code, Detail: e.Detail[:min(len(e.Detail), DetailMax)]}
}

// AsError returns the redirect as a LedElsewhere error.
func (f *Redirect) AsError() *Error {
	detail := "A replica of it is at " + f.Addr()
	if f.Term > 0 {
		detail = "Its leader in term " + strconv.FormatUint(f.Term, 10) + " is at " + f.Addr()
	}
	return &Error{Code: LedElsewhere, Detail: detail, To: f}
}

func (e *Error) Error() string {
	i, ok := Lookup(e.Code)
	if !ok {
		return fmt.Sprintf("%s [E%d]", e.Detail, uint64(e.Code))
	}
	s := i.Meaning
	if e.Detail != "" {
		if s += " " + e.Detail; !strings.HasSuffix(s, "?") {
			s += "."
		}
	}
	return fmt.Sprintf("%s %s %s [E%d: weida explain E%d]", s, i.Effect, i.Remedy, uint64(e.Code), uint64(e.Code))
}

// Retry returns the code's retry class.
func (e *Error) Retry() Retry {
	i, _ := Lookup(e.Code)
	return i.Retry
}

func (d *dec) codeOrOK() Code {
	return Code(d.uint())
}

// code reads an error's code, which must not be 0. A code that this build does not know is valid.
func (d *dec) code() Code {
	c := d.codeOrOK()
	if d.err == nil && c == OK {
		d.fail("an error without a code")
	}
	return c
}
