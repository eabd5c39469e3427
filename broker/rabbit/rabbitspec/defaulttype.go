package rabbitspec

import (
	"encoding/json"
	"slices"

	"weida/broker/control"
	"weida/broker/wire/routing"
)

// DefaultQueueType returns the default_queue_type of the virtual host with a prefix, or "".
func DefaultQueueType(definitions []control.Definition, prefix string) string {
	for i := range definitions {
		spec := &definitions[i].Spec
		if spec.Type != routing.HostDefinition {
			continue
		}
		if own, err := PrefixOf(spec.VirtualHost); err != nil || own != prefix {
			continue
		}
		var value struct {
			Type string `json:"default_queue_type"`
		}
		_ = json.Unmarshal([]byte(spec.Value), &value) // a value of another type is no default
		if slices.Contains([]string{"classic", "quorum", Stream}, value.Type) {
			return value.Type
		}
	}
	return ""
}

// WithDefaultType returns the declare as it applies in a virtual host with a default queue type. As in RabbitMQ, a
// queue that states no type gets it only if the queue is durable and neither exclusive nor auto-delete.
func (q Queue) WithDefaultType(queueType string) Queue {
	_, stated := q.Arguments.Get(QueueType)
	if !stated && (queueType == "quorum" || queueType == Stream) && q.Durable && !q.Exclusive && !q.AutoDelete {
		q.Arguments = append(slices.Clip(q.Arguments), Argument{Name: QueueType, Kind: String, Text: queueType})
	}
	return q
}
