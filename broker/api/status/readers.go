package status

import (
	"slices"

	"weida/broker/wire"
)

// The reasons of the notices about a queue's readers.
const (
	ReasonReadersBehind    = "ReadersBehind"    // a reader's next message has used four fifths of a limit
	ReasonReadersOvertaken = "ReadersOvertaken" // a reader's next message is cut, or one has missed messages recently
)

// UnnamedReadersMax limits ReaderDetails.Unnamed.
const UnnamedReadersMax = 1000

// ReadersQuery asks a queue's leader for ReaderDetails.
type ReadersQuery struct {
	Name    string `json:"name,omitempty"` // only this reader
	Holders bool   `json:"holders,omitempty"`
}

// ReaderDetails is the response of GET /v1/queues/NAME/reader-details.
type ReaderDetails struct {
	Named   []Reader `json:"named"`   // in order of name
	Unnamed []Reader `json:"unnamed"` // the highest lag first
}

// Complete replaces each reader of a list by its details, if it still exists.
func (d *ReaderDetails) Complete(list []Reader) {
	for i := range list {
		if k := slices.IndexFunc(d.Named, func(r Reader) bool { return r.Name == list[i].Name }); k >= 0 {
			list[i] = d.Named[k]
		}
	}
}

// CloseReaderRequest is the body of POST /v1/queues/NAME/close-reader.
type CloseReaderRequest struct {
	Name string `json:"name"`
}

// HistoryOrigin is the body and the response of POST /v1/queues/NAME/restored-from.
type HistoryOrigin struct {
	UID uint64 `json:"uid"` // of the queue that was backed up
	End uint64 `json:"end"` // the offset after the backup's last message
	// Generation is the number of restores that had led to that queue. A history has one origin of each generation.
	Generation uint64 `json:"generation,omitempty"`
	// Epochs are those of that queue's latest cursors. They tell it from a queue of another cluster with the same uid.
	Epochs []uint64 `json:"epochs,omitempty"`
}

// HistoryOrigins is the response of GET /v1/queues/NAME/origins.
type HistoryOrigins struct {
	Origins []HistoryOrigin `json:"origins"` // oldest first; the last is the queue itself
}

// ReaderLeaseCall asks a queue's leader to take or renew a lease, unless Release or Store is set.
type ReaderLeaseCall struct {
	Name     string             `json:"name"`
	Token    uint64             `json:"token"`
	Identity [32]byte           `json:"identity"`
	From     string             `json:"from"`
	Start    wire.Cursor        `json:"start"` // of a new name
	Release  bool               `json:"release,omitempty"`
	Store    *wire.ChangeReader `json:"store,omitempty"` // its names are not used
}

// ReaderLease is the response of POST /v1/queues/NAME/readers/READER. Without Held, the other fields are zero.
type ReaderLease struct {
	Held    bool    `json:"held"`
	Renewed bool    `json:"renewed"`          // nobody else has had the name since this lease's last request
	Cursor  string  `json:"cursor,omitempty"` // the stored position
	Seconds float64 `json:"seconds"`          // how long the lease lasts, from when the request was sent
}
