package control

import (
	"cmp"
	"time"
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
