package control

import "fmt"

// checkWrittenVersion refuses a replicated queue of durability written below WrittenVersion.
func (m *Mutation) checkWrittenVersion(clusterVersion uint32) *Error {
	if m.Queue == nil || m.Queue.Durability != Written || m.Queue.Replicas <= 1 || clusterVersion >= WrittenVersion {
		return nil
	}
	return &Error{Reason: Unsafe, Kind: m.Kind, Name: m.Name, Message: fmt.Sprintf("spec.durability %q with %d replicas "+
		"needs cluster version %d, and the cluster is at version %d; start every member with this build; `weida status` "+
		"names the members that hold the version back", Written, m.Queue.Replicas, WrittenVersion, clusterVersion)}
}
