package session

import (
	"context"
	"slices"
	"sync"

	"weida/broker/endpoint/channel"
	"weida/broker/wire"
)

// MemberList is the cluster's members as clients are told them. The zero value is an empty list. Any goroutine may call
// its methods.
type MemberList struct {
	mu      sync.Mutex
	members []NodeAddress // guarded by mu; never modified
	version uint64        // guarded by mu
	changed chan struct{} // guarded by mu; nil while nobody waits
}

// Set stores the members that the registry has at a version. It wakes the clients' streams only if the members differ.
func (l *MemberList) Set(version uint64, members []NodeAddress) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.changed != nil && !slices.Equal(l.members, members) {
		close(l.changed)
		l.changed = nil
	}
	l.members, l.version = members, version
}

// changes returns a channel that is closed when the members change.
func (l *MemberList) changes() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.changed == nil {
		l.changed = make(chan struct{})
	}
	return l.changed
}

// frames returns the encoded list.
func (l *MemberList) frames() (b []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range l.members {
		b = wire.Append(b, &wire.Member{Node: m.Fingerprint, Host: m.Host, Port: uint64(m.Port)})
	}
	return wire.Append(b, &wire.MembersEnd{Version: l.version})
}

// members sends the list of members, and sends it again after each change. Every trusted key may ask, because a
// redirect names the same addresses and keys.
func (s *session) members(ctx context.Context, stream channel.Stream) {
	defer context.AfterFunc(s.server.work, func() { stream.CancelWrite(0) })()
	for {
		changed := s.server.o.Members.changes()
		if err := write(stream, s.server.o.Members.frames()); err != nil {
			return // the client has left
		}
		select {
		case <-changed:
		case <-stream.Context().Done():
			return
		case <-s.server.work.Done():
			return
		case <-s.revoked().Done():
			s.refuse(stream, s.denial())
			return
		case <-ctx.Done():
			return
		}
	}
}
