package status

// Restore is the response of GET /v1/cluster/restore.
type Restore struct {
	// Restoring says that the cluster replaces a lost one, and refuses applications until its restore has ended.
	Restoring bool `json:"restoring"`
	// AMQPSince is the cluster version, 7 or 8, whose AMQP defaults the cluster keeps. It is left out for today's.
	AMQPSince uint32 `json:"amqpSince,omitempty"`
}

// ReasonRestoring is the reason of the notice about a cluster or a queue that waits for its restore. The notice does
// not make the cluster unhealthy, because a restore needs a healthy one.
const ReasonRestoring = "Restoring"

func (c *Cluster) restoreNotices() []Notice {
	if !c.Registry.Restoring {
		return nil
	}
	return []Notice{{
		Object: ControlName, State: "waiting", Reason: ReasonRestoring,
		Message: "the cluster refuses applications until `weida restore FILE` has loaded a backup, or " +
			"`weida restore --finish` is run",
	}}
}
