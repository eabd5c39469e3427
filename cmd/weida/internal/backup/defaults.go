package backup

import (
	"cmp"
	"encoding/json"
	"fmt"

	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/broker/control/feature"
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
	if s.queue == nil {
		return nil
	}
	if s.queue.Defaults != nil {
		if err := json.Unmarshal(s.queue.Defaults, &s.manifest.RestoredDefaults); err != nil {
			return fmt.Errorf("the record of its defaults cannot be read: %w", err)
		}
	}
	q := control.Queue{Metadata: control.Metadata{Name: s.queue.Name}, Spec: specOf[control.QueueSpec](s.manifest.Spec)}
	q.Status.Defaults = s.manifest.RestoredDefaults
	if q.Spec.Delivery.DeadLetterQueue != "" { // with a record, that queue may have fewer replicas from its defaults
		s.manifest.RestoredDefaults = cmp.Or(s.manifest.RestoredDefaults, new(control.TakenDefaults))
	}
	if p.format < wantedReplicasFormat && control.MayLackReplicas(&q) {
		p.wantReplicas(s, control.ReplicasUnknown)
	}
	return nil
}

// wantedReplicasFormat is the first format that has control.TakenDefaults.WantedReplicas.
const wantedReplicasFormat = 9

// wantReplicas records in the manifest of a new queue that it is meant to have at least so many replicas.
func (p *restorePlanner) wantReplicas(s *restoreStep, replicas int) {
	if p.version >= feature.WantedReplicas {
		taken := *cmp.Or(s.manifest.RestoredDefaults, new(control.TakenDefaults))
		taken.WantedReplicas = max(taken.WantedReplicas, replicas)
		s.manifest.RestoredDefaults = &taken
	}
}

// withoutReplicas returns the spec for a change of a queue that must leave its replicas to the cluster.
func withoutReplicas(text json.RawMessage) json.RawMessage {
	spec := specOf[control.QueueSpec](text)
	spec.Replicas = 0
	encoded, _ := json.Marshal(spec) // it has just been decoded
	return encoded
}
