package peer

import (
	"fmt"

	"weida/raftstore"
)

// A hello carries the highest cluster version that each side supports in the two bytes before the attempt. A node of
// version 1 takes those bytes for part of the attempt: it sends zeros when it dials, and repeats them when it answers.
// Zero therefore means version 1.

// attemptBits is the width of the attempt in a hello.
const attemptBits = 48

// versionByte encodes a version for a hello.
func versionByte(version uint32) uint8 {
	if version <= 1 {
		return 0
	}
	return uint8(version)
}

// version is the highest cluster version that the sender of a hello supports. dialled says that this node dialled.
func (h *hello) version(dialled bool) uint32 {
	if dialled {
		return uint32(max(h.acceptorVersion, 1))
	}
	return uint32(max(h.dialerVersion, 1))
}

// VersionError is the cause of a refusal of a node that does not support the cluster version.
type VersionError struct {
	Node      raftstore.NodeID
	Supported uint32 // the highest version that the node supports
	Required  uint32
}

func (e *VersionError) Error() string {
	return fmt.Sprintf("node %d supports cluster version %d, and the cluster requires version %d; stop that node, "+
		"and start it with this build", e.Node, e.Supported, e.Required)
}

// outdatedLocked returns a *VersionError if the node's last hello named a version below the required one. The caller
// holds mu.
func (k *link) outdatedLocked() error {
	required := k.links.o.RequiredVersion()
	if k.version == 0 || k.version >= required {
		return nil
	}
	return &VersionError{Node: k.id, Supported: k.version, Required: required}
}

// Outdated returns a *VersionError if a node is refused because of the version in its last hello, and nil otherwise.
func (l *Links) Outdated(node raftstore.NodeID) error {
	k := l.link(node)
	if k == nil {
		return nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.outdatedLocked()
}

// Version returns the highest cluster version that a node supports, or 0 if its link is down. holds is the node's
// Options.Holds.
func (l *Links) Version(node raftstore.NodeID) (supported uint32, holds bool) {
	k := l.link(node)
	if k == nil {
		return 0, false
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.pair.Load() == nil {
		return 0, false
	}
	h := &k.hello[kindRaft]
	return h.version(k.dials), h.features&featureHold != 0
}

// LastHeld returns the Options.Holds of a node's last hello, also if its link is down. It is false before the first.
func (l *Links) LastHeld(node raftstore.NodeID) bool {
	k := l.link(node)
	if k == nil {
		return false
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.hello[kindRaft].features&featureHold != 0
}

// DropOutdated closes the links to nodes below the required version. Call it after Options.RequiredVersion has risen.
func (l *Links) DropOutdated() {
	for _, k := range l.all() {
		k.mu.Lock()
		for kind, c := range k.half {
			if c != nil && k.hello[kind].version(k.dials) < l.o.RequiredVersion() {
				k.drop(Malformed)
			}
		}
		k.mu.Unlock()
		k.notify()
	}
}
