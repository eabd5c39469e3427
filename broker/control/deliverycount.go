package control

// At version 7, every redelivery over AMQP had the header x-delivery-count. Some programs written for RabbitMQ's
// classic queues cannot read it, and programs written for version 7 may depend on it. The registry therefore stores
// which queues omit it, and whether the cluster has been at that version.

// UpgradedFromVersion7 reports whether the cluster was at version 7 before its present one.
func (s *State) UpgradedFromVersion7() bool { return s.fromVersion7 }

func (s *State) writeFromVersion7(add func([]byte)) {
	if s.fromVersion7 {
		add([]byte{1})
	}
}

func (s *State) readFromVersion7(d *decoder) {
	if s.fromVersion7 = d.Byte() == 1; !s.fromVersion7 {
		d.Fail("the value is not 1")
	}
}
