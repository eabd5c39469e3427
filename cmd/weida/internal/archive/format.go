// Package archive reads and writes backup files, which hold a cluster's resources and messages.
// docs/operations/backup.md specifies the format.
//
// A file is a preamble and a series of records. Each record ends in the CRC-32C of the preamble and of all records so
// far, so a record cannot be changed, dropped or moved unnoticed. Bodies are read and written in pieces.
package archive

import (
	"encoding/json"
	"fmt"
	"hash/crc32"
	"time"

	"weida/internal/lists"
)

// Version is the version of the format that this package writes. It also reads version 1, which has no Properties,
// version 2, which has no Age, Origin, SetBy and Bindings, version 3, which has no large headers, no headers of
// bindings and no reason maxlen, version 4, which has no Copies, no History and no types of bindings, version 5,
// which has no Progress and no History.Origins, version 6, whose specs have no field of cluster version 11,
// version 7, which has nothing of cluster version 12, and version 8, whose defaults have no wanted replicas.
const Version = 9

// PreviousVersion is the format of the previous release.
const PreviousVersion = 8

const magic = "WEIDABAK"

// Sizes in bytes.
const (
	preambleSize = len(magic) + 4
	headSize     = 5 // kind and length of a record
	sumSize      = 4
	payloadMax   = 2 << 20
	messageHead  = 16 // offset and length of a message
	rangeSize    = 16
	// PieceSize is how much of a body one record holds. Only the last piece of a body is shorter.
	PieceSize = 64 << 10
)

// The kinds of records.
const (
	kindHeader   = 'H'
	kindResource = 'R'
	kindBindings = 'B' // of the exchange before it
	kindRevoked  = 'V'
	kindQueue    = 'Q'
	kindMessage  = 'M'
	kindExtended = 'X' // a message with properties
	kindAged     = 'Y' // a message with properties that include an age or an origin
	kindLarge    = 'Z' // as kindAged, with a longer field for the length of large headers
	kindPiece    = 'P'
	kindKept     = 'K'
	kindCopies   = 'C'
	kindTimed    = 'T' // a message of a history
	kindHistory  = 'S' // ends a history
	kindEnd      = 'E'
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Header describes a backup.
type Header struct {
	ID      string    `json:"id"` // random; at most IDMax bytes
	Created time.Time `json:"created"`
	// AMQPSince is the cluster version, 7 or 8, whose AMQP defaults the cluster had. It is 0 for today's defaults.
	AMQPSince uint32 `json:"amqpSince,omitempty"`
	// Previous makes NewWriter begin a file of PreviousVersion. The caller must add nothing that needs Version.
	Previous bool `json:"-"`
}

// IDMax is the longest Header.ID.
const IDMax = 32

// Resource is a resource of the cluster, without its status.
type Resource struct {
	Kind string          `json:"kind"`
	Name string          `json:"name"`
	Spec json.RawMessage `json:"spec"`
	// SetBy is the client that set a connector, a queue's dead-letter queue, or an alternate exchange.
	SetBy string `json:"setBy,omitempty"`
	// Pause is nil unless the resource is a paused queue.
	Pause *Pause `json:"pause,omitempty"`
	// Defaults is the status.defaults of a queue, which says where the values of its spec came from.
	Defaults json.RawMessage `json:"defaults,omitempty"`
	// Progress is nil unless the resource is a source of a queue that has answered.
	Progress *Progress `json:"progress,omitempty"`
	// Bindings lead from an exchange. They have records of their own.
	Bindings []Binding `json:"-"`
}

// Revocation is a secret that the cluster had revoked.
type Revocation struct {
	Name   string `json:"name"` // of the client or the issuer that had it
	Secret string `json:"secret"`
}

// revocationsPerRecord keeps a record below payloadMax.
const revocationsPerRecord = 250

// Progress is how far a source had filled its queue when the backup began.
type Progress struct {
	Partitions int `json:"partitions"` // from which the queue had stored messages by position
	// Position is that up to which the queue had every message of the only partition. It is 0 if that is unknown.
	Position uint64 `json:"position,omitempty"`
}

// Pause is the pause of a queue.
type Pause struct {
	LeftSeconds float64 `json:"leftSeconds,omitempty"` // 0 if only a resume ends it
}

// Binding leads from an exchange to a target. Exactly one of Queue and Exchange names the target.
type Binding struct {
	Queue     string            `json:"queue,omitempty"`
	Exchange  string            `json:"exchange,omitempty"`
	Key       string            `json:"key"`
	CreatedBy []string          `json:"createdBy,omitempty"` // the clients on whose permissions it depends
	Headers   map[string]string `json:"headers,omitempty"`   // of a headers exchange
	Match     string            `json:"match,omitempty"`
	Types     map[string]string `json:"types,omitempty"` // of Headers
	Exact     bool              `json:"exact,omitzero"`
}

// bindingsPerRecord keeps a record below payloadMax, even if JSON escapes every byte of the longest bindings.
const bindingsPerRecord = 32

// DamagedError reports a file that is truncated, changed, or no backup.
type DamagedError struct {
	At    int64 // position in the file
	Cause string
}

func (e *DamagedError) Error() string { return fmt.Sprintf("%s (at byte %d)", e.Cause, e.At) }

// Range is the offsets from First up to, but not including, End.
type Range struct {
	First uint64 `json:"first"`
	End   uint64 `json:"end"`
}

// Ranges is a set of offsets. The ranges are in order, not empty and not adjacent.
type Ranges []Range

// Add adds a range that lies above all others.
func (s *Ranges) Add(r Range) {
	if n := len(*s); n > 0 && (*s)[n-1].End == r.First {
		(*s)[n-1].End = r.End
		return
	}
	*s = append(*s, r)
}

// Count returns the number of offsets.
func (s Ranges) Count() uint64 {
	return lists.Sum(s, func(r Range) uint64 { return r.End - r.First })
}

// end returns the offset after the highest one.
func (s Ranges) end() uint64 {
	if len(s) == 0 {
		return 0
	}
	return s[len(s)-1].End
}

// missing returns the lowest offset of s that is not in from.
func (s Ranges) missing(from Ranges) (offset uint64, found bool) {
	for _, r := range s {
		for len(from) > 0 && from[0].End <= r.First {
			from = from[1:]
		}
		if len(from) == 0 || from[0].First > r.First {
			return r.First, true
		}
		if from[0].End < r.End {
			return from[0].End, true
		}
	}
	return 0, false
}
