package doctor

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"weida/broker/api/adminclient"
	"weida/broker/endpoint"
	"weida/broker/wire"
	"weida/fsync"
)

const (
	resolveTimeout   = 3 * time.Second
	handshakeTimeout = 5 * time.Second
	adminTimeout     = 3 * time.Second
)

// probeBuilds asks for the version of the running node, and of the peers that it can reach.
func probeBuilds(ctx context.Context, t *Target, held bool) Builds {
	b := Builds{Mine: t.Version}
	if !held {
		return b
	}
	node, secure := t.OwnAPI()
	id := node.Identity
	if t.Admin != "" {
		node = API{Address: t.Admin}
	} else if !secure {
		b.Why = "no admin port is known; set `admin` or `api` in the node file, and run the doctor as the node's user"
		return b
	}
	s, err := node.client().Status(ctx)
	if unreachable, ok := errors.AsType[*endpoint.UnreachableError](err); ok {
		err = unreachable.Err // without the advice for a client
	} else if foreign, ok := errors.AsType[*adminclient.BadResponseError](err); ok {
		err = fmt.Errorf("%s/v1/status: %w", node.Address, foreign.Err)
	}
	if err != nil {
		b.Why = err.Error()
		return b
	}
	if s.Node != t.Name {
		b.Why = fmt.Sprintf("the server at %s is the node %q", node.Address, s.Node)
		return b
	}
	b.Node, b.Ready = &s.Version, slices.Concat(s.Alive, s.Ready, s.QueueProblems)
	b.Disk = s.Counters.Disk
	members, err := node.client().Nodes(ctx)
	if err != nil {
		return b // its own answer says enough
	}
	var remote []Seed
	for i := range members {
		m := &members[i]
		if m.Metadata.Name == t.Name {
			continue
		}
		if loopback(m.Spec.Admin) { // a remote node's loopback address would reach a different process here
			if s, err := (API{Address: m.Spec.Admin}).client().Status(ctx); err == nil && s.Node == m.Metadata.Name {
				b.Peers = append(b.Peers, PeerBuild{s.Node, s.Version})
				continue
			}
		}
		if secure {
			remote = append(remote, Seed{m.Metadata.Name, m.Spec.Address, m.Spec.Fingerprint})
		}
	}
	b.Peers = append(b.Peers, askBuilds(ctx, id, remote)...)
	return b
}

func loopback(address string) bool {
	a, err := netip.ParseAddrPort(address)
	return err == nil && a.Addr().IsLoopback()
}

// probePeers connects to all peers in parallel.
func probePeers(ctx context.Context, t *Target, mine *Key) []Peer {
	var list []Peer
	for _, s := range t.Seeds {
		me := s.Fingerprint == mine.Fingerprint || mine.Fingerprint == "" && s.Name == t.Name
		if !me {
			list = append(list, Peer{Seed: s})
		}
	}
	for _, address := range t.Peers {
		if !slices.ContainsFunc(list, func(p Peer) bool { return p.Address == address }) {
			list = append(list, Peer{Seed: Seed{Address: address}})
		}
	}
	if len(list) == 0 {
		return nil
	}
	id, own, err := identity(t, mine)
	var all sync.WaitGroup
	for i := range list {
		p := &list[i]
		if err != nil {
			p.Why = err.Error()
			continue
		}
		p.NotMine = !own
		all.Go(func() {
			if reach(ctx, p, id); own && p.Fingerprint != "" && p.Proved != "" {
				p.Successor = isSuccessor(ctx, t, p, id)
			}
		})
	}
	all.Wait()
	return list
}

// isSuccessor reports whether a key that the node file does not name answered at a peer's address, and accepts this
// node. If this node has been a member, its file was right, so that is a member which has replaced the peer.
func isSuccessor(ctx context.Context, t *Target, p *Peer, id *endpoint.Identity) bool {
	_, err := fsync.Mode(filepath.Join(t.Data, "joined"))
	if err != nil || slices.ContainsFunc(t.Seeds, func(s Seed) bool { return s.Fingerprint == p.Proved }) {
		return false
	}
	again := Peer{Seed: Seed{Address: p.Address, Fingerprint: p.Proved}}
	reach(ctx, &again, id)
	return again.Proved == p.Proved && !again.Away
}

// identity returns the node's identity, or a temporary one if it has none yet.
func identity(t *Target, k *Key) (id *endpoint.Identity, own bool, err error) {
	if k.Fingerprint != "" && k.Bad == "" && !k.NotAfter.IsZero() { // both parts are there, so neither is made
		dir, name := filepath.Clean(t.Data), "node"
		if t.Key != "" && probeKey(t.Data).Absent {
			dir, name = filepath.Dir(t.Key), strings.TrimSuffix(filepath.Base(t.Key), ".key")
		}
		id, err = endpoint.LoadOrCreateIdentity(fsync.OS(), dir, name)
		if err == nil {
			return id, true, nil
		}
	}
	id, err = endpoint.NewIdentity("doctor")
	return id, false, err
}

// reach resolves a peer's name and performs a handshake.
func reach(ctx context.Context, p *Peer, id *endpoint.Identity) {
	host, port, err := net.SplitHostPort(p.Address)
	if err != nil {
		p.NoName = err.Error()
		return
	}
	naming, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	if p.Resolved, err = net.DefaultResolver.LookupHost(naming, host); err != nil {
		p.NoName = err.Error()
		return
	}
	roles := make(map[endpoint.Fingerprint]endpoint.Role)
	if p.Fingerprint != "" {
		f, err := endpoint.ParseFingerprint(p.Fingerprint)
		if err != nil {
			p.Bad = err.Error()
			return
		}
		roles[f] = endpoint.RoleNode
	}
	shaking, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	began := time.Now()
	conn, err := endpoint.Dial(shaking, net.JoinHostPort(p.Resolved[0], port), endpoint.DialOptions{
		Identity: id, Trust: endpoint.NewTrust(roles),
	})
	if err == nil {
		err = confirmAccepted(shaking, conn, p.Address)
		conn.Close()
	}
	p.Took = time.Since(began)
	var untrusted *endpoint.UntrustedError
	var unreachable *endpoint.UnreachableError
	switch {
	case err == nil:
		p.Answered, p.Proved = true, p.Fingerprint
	case errors.As(err, &untrusted):
		p.Answered, p.Proved = true, untrusted.Peer.String()
	case errors.As(err, &unreachable) && unreachable.TurnedAway():
		p.Answered, p.Away = true, true
	case errors.As(err, &unreachable):
		p.Bad = unreachable.Err.Error()
	default:
		p.Bad = err.Error()
	}
}

// confirmAccepted checks that the peer accepted the connection, which a completed client handshake does not prove. It
// opens an empty stream and expects the peer to close it.
func confirmAccepted(ctx context.Context, conn *endpoint.Conn, address string) error {
	stream, err := conn.OpenStreamSync(ctx)
	if err == nil {
		_, err = stream.Write(wire.Append(nil, &wire.Single{}))
	}
	if err == nil {
		err = stream.Close()
	}
	if end, set := ctx.Deadline(); err == nil && set {
		err = stream.SetReadDeadline(end)
	}
	if err == nil {
		_, err = io.Copy(io.Discard, io.LimitReader(stream, wire.InlineMax))
	}
	if err != nil {
		return &endpoint.UnreachableError{Addr: address, Protocol: endpoint.ALPNMessaging, Err: err}
	}
	return nil
}
