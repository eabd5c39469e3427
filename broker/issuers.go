package broker

import (
	"weida/broker/access/sso"
	"weida/broker/control"
	"weida/broker/internal/datadir"
)

// openIssuers lets the node's access table accept the tokens of the Issuer resources.
func (n *Node) openIssuers(dir datadir.Dir) (err error) {
	n.issuers, err = sso.Open(sso.Config{
		Issuers: func() (all []control.Issuer) {
			n.cluster.Registry.Read(func(s *control.State) { all = s.Issuers() })
			return all
		},
		Changed: func() <-chan struct{} { return n.cluster.Registry.Changed() },
		Now:     n.access.Now, Review: n.access.Notify, Connectors: n.c.Connectors, Dir: dir, Log: n.c.Log,
	})
	n.access.Issuers, n.ports.issuers = n.issuers, n.issuers
	return err
}
