package cluster

import (
	"net"

	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/session"
	"weida/broker/wire"
)

// clientAddresses returns the keys and addresses of the nodes. It leaves out an address that no client can dial.
func clientAddresses(nodes []control.Node) (list []session.NodeAddress) {
	for i := range nodes {
		key, err := endpoint.ParseFingerprint(nodes[i].Spec.Fingerprint)
		if err != nil {
			continue // setNodes reports it
		}
		a := session.NodeAddress{Fingerprint: key}
		host, port, ok := splitAddress(nodes[i].Spec.Address)
		if ok && len(host) <= wire.HostMax && !net.ParseIP(host).IsUnspecified() {
			a.Host, a.Port = host, port
		}
		list = append(list, a)
	}
	return list
}
