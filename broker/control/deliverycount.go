package control

import (
	"fmt"

	"weida/internal/cluster/feature"
	"weida/internal/varint"
)

// At version 7, every redelivery over AMQP had the header x-delivery-count. Some programs written for RabbitMQ's
// classic queues cannot read it, and programs written for version 7 may depend on it. The registry therefore stores
// which queues omit it, and whether the cluster has been at that version.

// UpgradedFromVersion7 reports whether the cluster was at version 7 before its present one.
func (s *State) UpgradedFromVersion7() bool { return s.fromVersion7 }

func (m *Mutation) checkDeliveryCountVersion(clusterVersion uint32) *Error {
	if m.Queue == nil || !m.Queue.OmitDeliveryCount || clusterVersion >= feature.OmitDeliveryCount {
		return nil
	}
	return &Error{Reason: Unsafe, Kind: m.Kind, Name: m.Name, Message: fmt.Sprintf("spec.omitDeliveryCount needs "+
		"cluster version %d, and the cluster is at version %d; start every member with this build",
		feature.OmitDeliveryCount, clusterVersion)}
}

func writeMutationOmitCount(c *Command, add func([]byte)) {
	if m := c.Mutation; m != nil && m.Queue != nil && m.Queue.OmitDeliveryCount {
		add([]byte{1})
	}
}

func readMutationOmitCount(c *Command, d *decoder) {
	if c.Mutation == nil || c.Mutation.Queue == nil || d.Byte() != 1 {
		d.Fail("the command has no queue, or the value is not 1")
		return
	}
	c.Mutation.Queue.OmitDeliveryCount = true
}

// writeOmitCounts adds the uid of each queue that omits the count, in order.
func writeOmitCounts(s *State, add func([]byte)) {
	for _, q := range s.queues.byUID() {
		if q.Spec.OmitDeliveryCount {
			add(varint.Append(nil, q.Metadata.UID))
		}
	}
}

func readOmitCount(s *State, d *decoder) {
	q := s.findUID(KindQueue, d.Uint()).queue
	if q == nil || q.Spec.OmitDeliveryCount {
		d.Fail("the queue is unknown or repeated")
		return
	}
	q.Spec.OmitDeliveryCount = true
}

func writeFromVersion7(s *State, add func([]byte)) {
	if s.fromVersion7 {
		add([]byte{1})
	}
}

func readFromVersion7(s *State, d *decoder) {
	if s.fromVersion7 = d.Byte() == 1; !s.fromVersion7 {
		d.Fail("the value is not 1")
	}
}
