package cluster

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"weida/broker/cluster/recovery"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/internal/datadir"
	"weida/broker/wire"
)

// askVersionTimeout is how long a member has to name the cluster version.
const askVersionTimeout = 2 * time.Second

// CheckRunningMembers refuses the start of a node whose cluster still runs below control.MinClusterVersion. It is
// called before the store is opened, and changes nothing on disk, so the node can go back to its release.
//
// The members' answers decide, because the directory may be from before the last raise. A member of this build does not
// answer until it serves. id is the node's key, or nil if that is in the directory. seeds are those of the node file.
func CheckRunningMembers(ctx context.Context, dir datadir.Dir, id *endpoint.Identity, seeds []control.Seed) error {
	data, _ := dir.Read(versionFile) // the start reports an unreadable file
	if version, _ := decodeNumber(data); version >= uint64(control.MinClusterVersion) || len(seeds) == 0 {
		return nil
	}
	if id == nil {
		id = storedIdentity(dir)
	}
	if id == nil {
		return nil
	}
	state, ok := recovery.StoredRegistry(dir, id)
	if !ok || state.ClusterVersion() >= control.MinClusterVersion {
		return nil // the links refuse an older node too
	}
	members := slices.Clone(seeds)
	for _, n := range state.Nodes() {
		members = append(members, control.Seed{
			Name: n.Metadata.Name, Fingerprint: n.Spec.Fingerprint, Address: n.Spec.Address,
		})
	}
	clusterID, err := parseID(state.Cluster().ID)
	if err != nil {
		return err
	}
	version, running := versionAsker{id, sharedIdentity(clusterID[:])}.askAll(ctx, members)
	if len(running) == 0 || version >= uint64(control.MinClusterVersion) {
		return nil
	}
	return fmt.Errorf("the cluster still runs at version %d (%s), and this build needs version %d; nothing was "+
		"changed; either upgrade every node to release 0.8.0 first, or stop all nodes and then start them with this build",
		version, strings.Join(running, ", "), control.MinClusterVersion)
}

// storedIdentity returns the key pair in a data directory, or nil. It creates none.
func storedIdentity(dir datadir.Dir) *endpoint.Identity {
	for _, name := range []string{"node.key", "node.crt"} {
		if data, _ := dir.Read(name); len(data) == 0 {
			return nil
		}
	}
	id, _ := endpoint.LoadOrCreateIdentity(dir.FS, dir.Path, "node") // the start repairs a damaged pair
	return id
}

// versionAsker asks members for the cluster version, without a link.
type versionAsker struct {
	id *endpoint.Identity
	// client is the identity on whose behalf it asks. A node may only forward a client's streams.
	client endpoint.Fingerprint
}

// askAll returns the highest cluster version that another member names, and the sorted names of those that answer.
func (a versionAsker) askAll(ctx context.Context, members []control.Seed) (highest uint64, names []string) {
	ctx, cancel := context.WithTimeout(ctx, askVersionTimeout)
	defer cancel()
	versions := make([]uint64, len(members))
	var all sync.WaitGroup
	for i := range members {
		if members[i].Fingerprint != a.id.Fingerprint().String() && members[i].Address != "" {
			all.Go(func() { versions[i] = a.ask(ctx, &members[i]) })
		}
	}
	all.Wait()
	for i, version := range versions {
		if version > 0 {
			names = append(names, cmp.Or(members[i].Name, members[i].Address))
		}
	}
	slices.Sort(names)
	return slices.Max(versions), slices.Compact(names)
}

// ask returns 0 without an answer.
func (a versionAsker) ask(ctx context.Context, member *control.Seed) uint64 {
	key, err := endpoint.ParseFingerprint(member.Fingerprint)
	if err != nil {
		return 0
	}
	conn, err := endpoint.Dial(ctx, member.Address, endpoint.DialOptions{
		Identity: a.id, Trust: endpoint.NewTrust(map[endpoint.Fingerprint]endpoint.Role{key: endpoint.RoleNode}),
	})
	if err != nil {
		return 0
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	stream, err := conn.OpenStreamSync(ctx)
	if err != nil {
		return 0
	}
	forwarded := wire.Append(nil, &wire.Forwarded{Client: a.client})
	if _, err := stream.Write(wire.Append(forwarded, &wire.AskVersion{})); err != nil {
		return 0
	}
	answer, _ := wire.NewReader(stream).Next() // nil after an error
	switch f := answer.(type) {
	case *wire.Version:
		return f.Cluster
	case *wire.ErrorFrame:
		if f.Code == wire.Malformed { // the first release does not know the frame
			return uint64(control.FirstClusterVersion)
		}
	}
	return 0
}
