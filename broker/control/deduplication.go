package control

import (
	"cmp"
	"fmt"
	"time"

	"weida/broker/internal/extension"
	"weida/internal/varint"
)

// The defaults and the bound of a Deduplication. Its window has the bounds of a delay.
const (
	DeduplicationKeysDefault   = 100_000
	DeduplicationWindowDefault = 10 * time.Minute
	DeduplicationKeysMax       = 10_000_000
)

// Deduplication bounds the idempotency keys that a queue remembers. A field of 0 has its default. Any other value needs
// MaintenanceVersion.
type Deduplication struct {
	// Keys is how many keys the queue remembers, of all clients together. A further key replaces the oldest.
	Keys uint64 `json:"keys,omitzero"`
	// Window is how long after its first publish the queue remembers a key.
	Window Duration `json:"window,omitzero"`
}

// WithDefaults returns the values that are in effect.
func (d Deduplication) WithDefaults() Deduplication {
	return Deduplication{cmp.Or(d.Keys, DeduplicationKeysDefault), cmp.Or(d.Window, Duration(DeduplicationWindowDefault))}
}

var deduplicationFields = extension.Numbers[Deduplication]{
	{
		Tag: 1, Name: "keys", Version: MaintenanceVersion,
		Get: func(d *Deduplication) uint64 { return d.Keys },
		Set: func(d *Deduplication, v uint64) { d.Keys = v },
	},
	{
		Tag: 2, Name: "window", Version: MaintenanceVersion,
		Get: func(d *Deduplication) uint64 { return uint64(d.Window) },
		Set: func(d *Deduplication, v uint64) { d.Window = Duration(v) },
	},
}

func (d Deduplication) validate(refuse func(string, string, ...any) *Error) *Error {
	if d.Keys > DeduplicationKeysMax {
		return refuse("spec.deduplication.keys", "%d: at most %d are allowed; 0 is the default of %d", d.Keys,
			DeduplicationKeysMax, DeduplicationKeysDefault)
	}
	if w := time.Duration(d.Window); w != 0 && (w < DelayMin || w > DelayMax) {
		return refuse("spec.deduplication.window", "%v: between %v and %.0fh (365 days) are allowed", w, DelayMin,
			DelayMax.Hours())
	}
	return nil
}

// checkDeduplicationVersion refuses a queue with a Deduplication below MaintenanceVersion.
func (m *Mutation) checkDeduplicationVersion(clusterVersion uint32) *Error {
	if m.Queue == nil || m.Queue.Deduplication == (Deduplication{}) || clusterVersion >= MaintenanceVersion {
		return nil
	}
	return &Error{Reason: Unsafe, Kind: m.Kind, Name: m.Name, Message: fmt.Sprintf("spec.deduplication needs cluster "+
		"version %d, and the cluster is at version %d; start every member with this build; `weida status` names the "+
		"members that hold the version back", MaintenanceVersion, clusterVersion)}
}

func writeMutationDeduplication(c *Command, add func([]byte)) {
	if c.Mutation != nil && c.Mutation.Queue != nil {
		add(deduplicationFields.Append(nil, &c.Mutation.Queue.Deduplication))
	}
}

func readMutationDeduplication(c *Command, d *decoder) {
	if c.Mutation == nil || c.Mutation.Queue == nil {
		d.Fail("the command has no queue's spec")
		return
	}
	deduplicationFields.Read(&d.Reader, &c.Mutation.Queue.Deduplication)
}

// writeQueueDeduplications adds a uid and the fields for each queue that sets any, in order of uid.
func writeQueueDeduplications(s *State, add func([]byte)) {
	for _, q := range s.queues.byUID() {
		if block := deduplicationFields.Append(nil, &q.Spec.Deduplication); block != nil {
			add(append(varint.Append(nil, q.Metadata.UID), block...))
		}
	}
}

func readQueueDeduplication(s *State, d *decoder) {
	q := s.findUID(KindQueue, d.Uint()).queue
	if q == nil {
		d.Fail("the queue is unknown")
		return
	}
	deduplicationFields.Read(&d.Reader, &q.Spec.Deduplication)
}
