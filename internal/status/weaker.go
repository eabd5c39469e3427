package status

import (
	"fmt"

	"weida/broker/control"
)

// Weakenings returns a sentence for each way in which a change of a queue's spec makes its messages easier to lose. A
// manifest does that by leaving a field out.
func Weakenings(before, after control.QueueSpec) (list []string) {
	stated := after
	before, after = before.WithDefaults(), after.WithDefaults()
	if after.Replicas < before.Replicas {
		text := fmt.Sprintf("its replicas go from %d to %d", before.Replicas, after.Replicas)
		if stated.Replicas == 0 {
			text += ", because spec.replicas is left out"
		}
		list = append(list, text)
	}
	if before.Durability == control.Flushed && after.Durability == control.Written {
		list = append(list, "its durability goes from flushed to written, so a power cut can lose confirmed messages")
	}
	return list
}

// SingleReplicaWarning returns the warning for a new queue that has one replica only by default, or "".
func SingleReplicaWarning(stated control.QueueSpec, nodes int) string {
	if stated.Replicas != 0 || stated.IsExclusive() || nodes < 3 {
		return ""
	}
	return fmt.Sprintf("it has one replica although the cluster has %d nodes, so it is lost with its node's disk; ask "+
		"for 3 with --replicas or spec.replicas, or state 1", nodes)
}
