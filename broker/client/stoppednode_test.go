package client

import (
	"errors"
	"testing"

	"github.com/quic-go/quic-go"

	"weida/broker/endpoint"
	"weida/broker/wire"
	"weida/fsync"
	"weida/fuzz/testbed/virtual"
)

// A node may stop just after the client has chosen its connection. The client then does not dial its address, where
// nothing answers, or a replacement whose key the client does not know yet.
func TestNodeStopsBeforeAStreamOpens(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		identity := func(role endpoint.Role) (*endpoint.Identity, *endpoint.Trust) {
			id, err := endpoint.LoadOrCreateIdentity(fsync.OS(), t.TempDir(), "key")
			must(err)
			return id, endpoint.NewTrust(map[endpoint.Fingerprint]endpoint.Role{id.Fingerprint(): role})
		}
		nodeKey, nodes := identity(endpoint.RoleNode)
		clientKey, clients := identity(endpoint.RoleClient)
		node, err := endpoint.Listen(endpoint.ListenOptions{Addr: virtual.AnyPort(t), Identity: nodeKey, Trust: clients})
		must(err)
		c, err := Dial(t.Context(), Options{Addrs: []string{node.Addr().String()}, Identity: clientKey, Trust: nodes})
		must(err)
		defer c.Close()
		conn, err := node.Accept(t.Context())
		must(err)

		home := c.liveHome()
		conn.Close()
		must(node.Close())
		<-home.conn.Context().Done()
		c.leave(home)
		_, err = c.tryAt(t.Context(), "demo", home, nil, dialFirst, &wire.OpenConsumer{Queue: "demo"})
		if _, ended := errors.AsType[*quic.ApplicationError](err); !retryable(err) || !ended {
			t.Errorf("retryable is %v after %v", retryable(err), err)
		}
	})
}
