package kafkaquorum

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"weida/broker/api/status"
)

// The addresses are only encoded. Nothing dials them.
func TestDescribeCluster(t *testing.T) {
	t.Parallel()
	const here = "=192.0.2.2:9092"
	listener := func(c *status.Cluster) { c.Facts[1].Kafka = &status.KafkaListener{Listen: "[::]:9093"} }
	down := func(c *status.Cluster) { c.Facts = c.Facts[:2] }
	empty := func(c *status.Cluster) { *c = status.Cluster{Facts: []status.Facts{{}}} }
	for name, c := range map[string]struct {
		change   func(*status.Cluster)
		version  int16
		endpoint int8
		fenced   bool
		want     string // the error, the endpoint type, the cluster, the controller and the nodes
	}{
		"version 0":    {nil, 0, 0, false, "0 1 c1 2: 2" + here + " 1" + here + " 3" + here},
		"brokers":      {listener, 1, 1, false, "0 1 c1 2: 2" + here + " 1=n1.test:9093 3" + here},
		"controllers":  {nil, 1, 2, false, "0 2 c1 1: 2" + here + " 1" + here + " 3" + here},
		"n3 is down":   {down, 2, 1, false, "0 1 c1 2: 2" + here + " 1" + here},
		"n3 is fenced": {down, 2, 1, true, "0 1 c1 2: 2" + here + " 1" + here + " 3" + here + " fenced"},
		"no leader":    {func(c *status.Cluster) { c.Facts = c.Facts[:1] }, 2, 2, false, "0 2 c1 2: 2" + here},
		"not founded":  {empty, 2, 2, true, "0 2 c1 0: 0" + here},
		"unknown type": {nil, 2, 3, false, "115 3  -1:"},
	} {
		cluster := fixture()
		if c.change != nil {
			c.change(cluster)
		}
		req := &kmsg.DescribeClusterRequest{EndpointType: c.endpoint, IncludeFencedBrokers: c.fenced}
		res := ask[*kmsg.DescribeClusterResponse](t, newSnapshot(cluster.Survey(), "c1"), req, c.version)
		got := fmt.Sprintf("%d %d %s %d:", res.ErrorCode, res.EndpointType, res.ClusterID, res.ControllerID)
		for _, b := range res.Brokers {
			if got += fmt.Sprintf(" %d=%s:%d", b.NodeID, b.Host, b.Port); b.IsFenced {
				got += " fenced"
			}
		}
		if got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

// Only Metadata by id lists the nodes that have no listener.
func TestMetadataByIDListsTheLeader(t *testing.T) {
	t.Parallel()
	for want, asked := range map[string]kmsg.MetadataRequestTopic{
		"[2]": {Topic: new("audit")}, "[2 1 3]": {TopicID: [16]byte{15: 70}},
	} {
		req := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{asked}}
		var got []int32
		for _, b := range ask[*kmsg.MetadataResponse](t, fixtureSnapshot(), req, 12).Brokers {
			got = append(got, b.NodeID)
		}
		if fmt.Sprint(got) != want {
			t.Errorf("%+v: brokers %v, want %s", asked, got, want)
		}
	}
}
