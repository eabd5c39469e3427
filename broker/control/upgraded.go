package control

// Some behaviour of the AMQP listener changes with cluster version 9, and programs may depend on the earlier one. The
// registry therefore stores whether the cluster has served them.

// UpgradedToVersion9 reports whether the cluster has reached version 9 from an earlier version with the AMQP listener.
func (s *State) UpgradedToVersion9() bool { return s.upgradedTo9 }

// noteUpgrade is called before the cluster version rises.
func (s *State) noteUpgrade(to uint32) {
	const version9 = 9
	if s.clusterVersion >= MaintenanceVersion && s.clusterVersion < version9 && to >= version9 {
		s.upgradedTo9 = true
	}
}

func (s *State) writeUpgradedTo9(add func([]byte)) {
	if s.upgradedTo9 {
		add([]byte{1})
	}
}

func (s *State) readUpgradedTo9(d *decoder) {
	if s.upgradedTo9 = d.Byte() == 1; !s.upgradedTo9 {
		d.Fail("the value is not 1")
	}
}
