package backup

import (
	"encoding/json"
	"fmt"

	"weida/broker/api/adminclient"
	"weida/broker/control"
)

// A restored queue takes no defaults. It keeps the record of those that it has taken, so that it follows them later.

// defaultsOf returns the status.defaults of a queue, or nil.
func defaultsOf(it *adminclient.Resource) json.RawMessage { return encodeDefaults(it.Status.Defaults) }

func encodeDefaults(taken *control.TakenDefaults) json.RawMessage {
	if taken == nil {
		return nil
	}
	encoded, _ := json.Marshal(taken) // strings can always be encoded
	return encoded
}

// planDefaults gives the manifest of a new queue the record of its defaults.
func (p *restorePlanner) planDefaults(s *restoreStep) error {
	if s.queue == nil || s.queue.Defaults == nil {
		return nil
	}
	if err := json.Unmarshal(s.queue.Defaults, &s.manifest.RestoredDefaults); err != nil {
		return fmt.Errorf("the record of its defaults cannot be read: %w", err)
	}
	return nil
}
