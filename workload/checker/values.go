package checker

import (
	"encoding/hex"
	"fmt"

	"weida/broker/wire"
	"weida/segment"
)

// Fate is what a caller knows about the effect of its call.
type Fate string

// The fates.
const (
	Done    Fate = "done"
	Refused Fate = "refused" // it has had no effect and never will
	Unknown Fate = "unknown" // it may have had an effect
)

// Verb is how a delivery is settled.
type Verb string

// The verbs. Accept and Reject remove the message.
const (
	Accept  Verb = "accept"
	Release Verb = "release"
	Reject  Verb = "reject"
)

// Do is the kind of a Change.
type Do string

// The kinds of change.
const (
	Create Do = "create" // refused if the queue exists
	Apply  Do = "apply"  // creates or updates it
	Delete Do = "delete"
)

// FaultKind is the kind of a Fault. Only PowerCut, DiskLost and DiskFault permit the loss of a message.
type FaultKind string

// The faults that evidence is defined against.
const (
	Kill      FaultKind = "kill"       // the process; the kernel keeps what was written
	PowerCut  FaultKind = "power cut"  // what was not flushed may be gone
	DiskLost  FaultKind = "disk lost"  // the disk is empty or restored from a backup
	DiskFault FaultKind = "disk fault" // corrupt bytes, a truncated or missing file, or a failed flush
)

// The faults that must not lose anything.
const (
	Pause     FaultKind = "pause"
	Partition FaultKind = "partition"
	DiskFull  FaultKind = "disk full"
	DiskSlow  FaultKind = "disk slow"
	Restart   FaultKind = "restart" // after a clean shutdown
)

// DumpAt is how a node ended before its disk was dumped.
type DumpAt string

// The ways a node can end.
const (
	AtStop     DumpAt = "stop"      // clean shutdown
	AtKill     DumpAt = "kill"      // what was written counts
	AtPowerCut DumpAt = "power cut" // only what was flushed counts
)

// DigestOf is the digest of a body.
func DigestOf(b []byte) Digest { return Digest(segment.DigestOf(b)) }

// MarshalText implements encoding.TextMarshaler: 32 hexadecimal digits.
func (d Digest) MarshalText() ([]byte, error) { return hex.AppendEncode(nil, d[:]), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (d *Digest) UnmarshalText(b []byte) error {
	if hex.DecodedLen(len(b)) != len(d) {
		return fmt.Errorf("invalid digest length %d", hex.DecodedLen(len(b)))
	}
	_, err := hex.Decode(d[:], b)
	return err
}

func (d Digest) String() string { return hex.EncodeToString(d[:]) }

// Of wraps the client library's evidence.
func Of(e wire.Evidence) Evidence { return Evidence{e} }

// MarshalText implements encoding.TextMarshaler.
func (e Evidence) MarshalText() ([]byte, error) { return []byte(e.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (e *Evidence) UnmarshalText(b []byte) (err error) {
	if string(b) == (wire.Evidence{}).String() {
		e.Evidence = wire.Evidence{}
		return nil
	}
	e.Evidence, err = wire.ParseWant(string(b))
	return err
}
