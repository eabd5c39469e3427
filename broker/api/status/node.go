package status

import (
	"iter"

	"weida/broker/control"
)

// Status is the response of GET /v1/status: a summary of one node. Its size does not depend on the number of queues.
type Status struct {
	Node            string    `json:"node"`
	Version         Version   `json:"version"`
	ResourceVersion uint64    `json:"resourceVersion"`
	Alive           []Problem `json:"alive"`         // at most 100; /livez and /readyz list all
	Ready           []Problem `json:"ready"`         // at most 100
	QueueProblems   []Problem `json:"queueProblems"` // at most 100; they do not fail /readyz
	Queues          Sums      `json:"queues"`
	Connectors      Sums      `json:"connectors"`
	Counters        Counters  `json:"counters"`
	Messages        bool      `json:"messages"` // this port serves the message routes
}

// Version identifies the node's build.
type Version struct {
	Version     string `json:"version"`
	Commit      string `json:"commit"`
	Go          string `json:"go"`
	StoreFormat int    `json:"store_format"`
}

// Problem is one health problem: what is wrong, what it means for the data, and what to do.
type Problem struct {
	Object string `json:"object"` // "node", or "queue NAME"
	What   string `json:"what"`
	Effect string `json:"effect"`
	Remedy string `json:"remedy"`
}

// Health is empty if all is well. An Alive problem needs a restart; a Ready problem makes the node not ready.
type Health struct {
	Alive []Problem
	Ready []Problem
	// Queues are the queues that take no messages on this node. They do not affect its readiness.
	Queues []Problem
}

// HealthBody is the JSON form of the answers of /livez and /readyz.
type HealthBody struct {
	OK       bool      `json:"ok"`
	Problems []Problem `json:"problems"`
}

// Sums adds up the resources of one kind.
type Sums struct {
	Count    int                   `json:"count"`
	Phases   map[control.Phase]int `json:"phases"`
	Served   int                   `json:"served"`   // by this node
	Troubled int                   `json:"troubled"` // served, and taking no messages

	Ready         uint64 `json:"ready"`
	Unsettled     uint64 `json:"unsettled"`
	Bytes         uint64 `json:"bytes"`
	DiskBytes     uint64 `json:"diskBytes"`
	Subscriptions int    `json:"subscriptions"`
	Consumers     int    `json:"consumers"`
	Producers     int    `json:"producers"`

	Delayed uint64 `json:"delayed,omitempty"`
	Dead    uint64 `json:"dead,omitempty"`
	Paused  int    `json:"paused,omitempty"` // served queues
	// DeadLetterTroubled counts the served queues that cannot move their dead messages.
	DeadLetterTroubled int     `json:"deadLetterTroubled,omitempty"`
	OldestAgeSeconds   float64 `json:"oldestAgeSeconds,omitempty"` // the highest of the served queues
}

var phases = []control.Phase{control.Pending, control.Ready, control.Degraded, control.Deleting}

func newSums() Sums {
	s := Sums{Phases: make(map[control.Phase]int)}
	for _, p := range phases {
		s.Phases[p] = 0
	}
	return s
}

// SumQueues adds up queues. served has the state of those that the node serves, by uid.
func SumQueues(queues []control.Queue, served iter.Seq2[uint64, Live]) Sums {
	s, others := newSums(), make(map[uint64]*control.QueueSpec)
	for i := range queues {
		if q := &queues[i]; q.Spec.Delays || q.Spec.IsPool {
			others[q.Metadata.UID] = &q.Spec
		} else {
			s.Count++
			s.Phases[q.Status.Phase]++
		}
	}
	for uid, l := range served {
		switch spec := others[uid]; {
		case spec == nil:
			s.add(l)
			s.Served++
		case spec.IsPool: // its queues count its messages
			s.DiskBytes += l.DiskBytes
		default: // only its messages count
			s.add(l)
		}
	}
	return s
}

// SumConnectors counts connectors by phase.
func SumConnectors(connectors []control.Connector) Sums {
	s := newSums()
	s.Count = len(connectors)
	for i := range connectors {
		s.Phases[connectors[i].Status.Phase]++
	}
	return s
}

func (s *Sums) add(l Live) {
	if TakesNoMessages(&l) {
		s.Troubled++
	}
	if l.DeadLetterTrouble != "" {
		s.DeadLetterTroubled++
	}
	if l.Pause != nil {
		s.Paused++
	}
	s.OldestAgeSeconds = max(s.OldestAgeSeconds, l.OldestAgeSeconds)
	s.Delayed += l.Delayed
	s.Dead += l.Dead
	s.Ready += l.Ready
	s.Unsettled += l.Unsettled
	s.Bytes += l.Bytes
	s.DiskBytes += l.DiskBytes
	s.Subscriptions += l.Subscriptions
	s.Consumers += l.Consumers
	s.Producers += l.Producers
}
