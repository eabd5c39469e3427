// Package nodeparts lets the tests below broker/tests reach the parts of a node. Package broker imports this one, and
// sets its functions.
package nodeparts

import (
	"context"

	"weida/broker/admin"
	"weida/broker/client"
	"weida/broker/cluster"
	"weida/broker/endpoint"
	"weida/broker/session"
	"weida/fsync"
	"weida/raftstore"
)

// Parts are the parts of an open node.
type Parts struct {
	Cluster    *cluster.Manager
	Clients    *session.Server
	Operations *admin.Operations
	Host       *raftstore.Host
	Flusher    *fsync.Flusher

	// HandOver makes the node announce that it stops, and leaves it running.
	HandOver func()
	// DialAs returns a client of the node that acts as a key.
	DialAs func(context.Context, endpoint.Fingerprint) (*client.Client, error)
}

var (
	// Of returns the parts of a *broker.Node.
	Of func(node any) Parts
	// UseRouter makes the node of a *broker.Config without seeds find other nodes and their queues through a router.
	UseRouter func(config any, r session.Router)
)
