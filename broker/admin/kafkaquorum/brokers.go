package kafkaquorum

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/twmb/franz-go/pkg/kmsg"

	"weida/broker/api/status"
)

// route is how a client reached this node.
type route struct {
	local     netip.AddrPort // of its connection
	advertise string         // Options.Advertise
}

// hostMax is the length of the longest DNS name.
const hostMax = 253

// CheckAdvertise returns an error unless clients can dial the address.
func CheckAdvertise(address string) error {
	if host, port := split(address); port == 0 || unspecified(host) {
		return fmt.Errorf("%.80q is not a HOST:PORT that clients can dial", address)
	}
	return nil
}

// split returns port 0 for an invalid address.
func split(address string) (host string, port uint16) {
	host, digits, err := net.SplitHostPort(address)
	if err != nil || len(host) > hostMax || strings.ContainsFunc(host, notInHost) {
		return "", 0
	}
	n, err := strconv.ParseUint(digits, 10, 16)
	if err != nil {
		return "", 0
	}
	return host, uint16(n)
}

func notInHost(r rune) bool {
	return r == '/' || r == ',' || unicode.IsSpace(r) || unicode.IsControl(r)
}

func unspecified(host string) bool {
	ip, err := netip.ParseAddr(host)
	return host == "" || err == nil && ip.Unmap().IsUnspecified()
}

func loopback(host string) bool {
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && ip.IsLoopback()
}

// brokers returns this node, and the others whose listeners the client can reach. Clients dial any of them.
func (s *snapshot) brokers(via route) []kmsg.MetadataResponseBroker {
	host, port := via.local.Addr().WithZone("").String(), via.local.Port()
	if via.advertise != "" {
		host, port = split(via.advertise)
	}
	list := []kmsg.MetadataResponseBroker{{NodeID: s.Self, Host: host, Port: int32(port)}}
	for _, n := range s.Nodes {
		if n.NodeID == s.Self {
			continue
		}
		if host, port := addressOf(n, via); port != 0 {
			list = append(list, kmsg.MetadataResponseBroker{NodeID: n.NodeID, Host: host, Port: int32(port)})
		}
	}
	return list
}

// allBrokers returns brokers, and the other nodes at the address of this listener, which answers for them. Kafka's Java
// client reports a partition as leaderless unless its leader is listed. offline adds the nodes that did not answer.
func (s *snapshot) allBrokers(via route, offline bool) []kmsg.MetadataResponseBroker {
	list, control := s.brokers(via), s.byName[controlTopic]
	for _, node := range control.Replicas { // every node has a replica of the control group
		listed := slices.ContainsFunc(list, func(b kmsg.MetadataResponseBroker) bool { return b.NodeID == node })
		if !listed && (offline || !slices.Contains(control.Offline, node)) {
			list = append(list, kmsg.MetadataResponseBroker{NodeID: node, Host: list[0].Host, Port: list[0].Port})
		}
	}
	return list
}

// addressOf returns where a client reaches another node's listener. The port is 0 if it cannot.
func addressOf(n status.SurveyedNode, via route) (host string, port uint16) {
	switch {
	case n.Kafka == nil:
		return "", 0
	case n.Kafka.Advertise != "":
		return split(n.Kafka.Advertise)
	case len(n.Listeners) == 0:
		return "", 0
	}
	nodeHost := n.Listeners[0].Host
	if host, port = split(n.Kafka.Listen); unspecified(host) {
		host = nodeHost
	}
	// A loopback address is right only if the client, this node and that node are on one machine.
	if loopback(host) && !(loopback(nodeHost) && via.local.Addr().IsLoopback()) {
		return "", 0
	}
	return host, port
}
