package kafkaquorum

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The endpoint types of DescribeCluster. The port serves both.
const (
	brokerEndpoint     = 1
	controllerEndpoint = 2
)

// describeCluster lists the nodes. A node that did not answer counts as fenced.
func (s *snapshot) describeCluster(req *kmsg.DescribeClusterRequest, via route) *kmsg.DescribeClusterResponse {
	res := kmsg.NewPtrDescribeClusterResponse()
	res.Version, res.EndpointType = req.Version, req.EndpointType
	if req.EndpointType != brokerEndpoint && req.EndpointType != controllerEndpoint {
		res.ErrorCode = kerr.UnsupportedEndpointType.Code
		res.ErrorMessage = new(fmt.Sprintf("endpoint type %d is neither 1 (brokers) nor 2 (controllers)", req.EndpointType))
		return res
	}
	control := s.byName[controlTopic]
	res.ClusterID, res.ControllerID = s.clusterID, s.Self
	// Without a leader the controller stays this node, so that a client asks it and learns the reason.
	if req.EndpointType == controllerEndpoint && control.Leader >= 0 {
		res.ControllerID = control.Leader
	}
	for _, b := range s.allBrokers(via, req.IncludeFencedBrokers) {
		res.Brokers = append(res.Brokers, kmsg.DescribeClusterResponseBroker{
			NodeID: b.NodeID, Host: b.Host, Port: b.Port, IsFenced: slices.Contains(control.Offline, b.NodeID),
		})
	}
	return res
}
