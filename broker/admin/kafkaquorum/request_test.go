package kafkaquorum

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"weida/broker/api/status"
)

func TestApiVersions(t *testing.T) {
	t.Parallel()
	for version := range int16(5) {
		res := ask[*kmsg.ApiVersionsResponse](t, nil, kmsg.NewPtrApiVersionsRequest(), version)
		got := fmt.Sprint(res.ErrorCode)
		for _, k := range res.ApiKeys {
			got += fmt.Sprintf(" %d:%d-%d", k.ApiKey, k.MinVersion, k.MaxVersion)
		}
		if want := "0 3:0-13 18:0-4 55:0-3 60:0-2 75:0-0"; got != want {
			t.Errorf("version %d: %s, want %s", version, got, want)
		}
	}
	for _, version := range []int16{5, math.MaxInt16, -1} {
		got := hex.EncodeToString(respondTo(t, nil, kmsg.NewPtrApiVersionsRequest(), version))
		if want := "0023" + "00000001" + "0012" + "0000" + "0004"; got != want {
			t.Errorf("version %d: %s, want %s", version, got, want)
		}
	}
}

func TestMetadataOfAllTopics(t *testing.T) {
	t.Parallel()
	s := fixtureSnapshot()
	want := []string{
		"__cluster_metadata 0 1 [1 2 3] [1 2]", "audit 0 3 [3] [3]", "orders 0 1 [1 2 3] [1 2]", "stuck 5 -1 [2 3] []",
	}
	for version := range int16(14) {
		res := ask[*kmsg.MetadataResponse](t, s, kmsg.NewPtrMetadataRequest(), version)
		var got []string
		var epochs []int32
		for _, topic := range res.Topics {
			p := topic.Partitions[0]
			got = append(got, fmt.Sprint(*topic.Topic, " ", p.ErrorCode, p.Leader, p.Replicas, p.ISR))
			epochs = append(epochs, p.LeaderEpoch)
		}
		if !slices.Equal(got, want) {
			t.Errorf("version %d: %q", version, got)
		}
		if version >= 7 && (!slices.Equal(epochs, []int32{5, 9, math.MaxInt32, 0}) || res.ControllerID != 2 ||
			*res.ClusterID != "c1" || !res.Topics[0].IsInternal || res.Topics[1].IsInternal) {
			t.Errorf("version %d: epochs %v in %+v", version, epochs, res)
		}
	}
}

func TestMetadataOfNamedTopics(t *testing.T) {
	t.Parallel()
	s := fixtureSnapshot()
	req := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}, AllowAutoTopicCreation: true}
	for version, want := range []int{4, 0} { // only in version 0 does an empty list mean all topics
		if res := ask[*kmsg.MetadataResponse](t, s, req, int16(version)); len(res.Topics) != want {
			t.Errorf("version %d lists %d topics, want %d", version, len(res.Topics), want)
		}
	}
	req.Topics = []kmsg.MetadataRequestTopic{
		{Topic: new("orders")},
		{Topic: new("orders")},
		{Topic: new("absent")},
		{TopicID: [16]byte{15: 70}},
		{TopicID: [16]byte{15: 99}},
	}
	var got []string
	for _, topic := range ask[*kmsg.MetadataResponse](t, s, req, 11).Topics {
		got = append(got, fmt.Sprint(*topic.Topic, " ", topic.TopicID[15], topic.ErrorCode, len(topic.Partitions)))
	}
	if want := []string{"orders 71 0 1", "absent 0 3 0", "audit 70 0 1", " 99 100 0"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}

func TestTopicNames(t *testing.T) {
	t.Parallel()
	for group, want := range map[string]string{
		"control": "__cluster_metadata", "queue/control": "control", "queue/queue/a ü": "queue/a ü",
		"queue/__cluster_metadata":       "queue/__cluster_metadata",
		"queue/queue/__cluster_metadata": "queue/queue/__cluster_metadata",

		"pool/p": "pool/p", "queue/pool/p": "queue/pool/p", "queue/queue/pool/p": "queue/queue/pool/p",
	} {
		if got := topicName(group); got != want {
			t.Errorf("%s is %q, want %q", group, got, want)
		}
	}
}

// The addresses are only encoded. Nothing dials them.
func TestBrokersCanBeReached(t *testing.T) {
	t.Parallel()
	local := route{local: netip.MustParseAddrPort("127.0.0.1:9092")}
	for _, c := range []struct {
		via                     route
		node, listen, advertise string // of n1
		want                    string
	}{
		{direct, "n1.test:1", "", "", "2=192.0.2.2:9092"},
		{route{direct.local, "b.test:19092"}, "n1.test:1", "", "", "2=b.test:19092"},
		{direct, "n1.test:1", "[::]:9093", "", "2=192.0.2.2:9092 1=n1.test:9093"},
		{direct, "", "[::]:9093", "", "2=192.0.2.2:9092"},
		{direct, "n1.test:1", "192.0.2.1:9093", "", "2=192.0.2.2:9092 1=192.0.2.1:9093"},
		{direct, "n1.test:1", "[::]:9093", "localhost:19093", "2=192.0.2.2:9092 1=localhost:19093"},
		{direct, "127.0.0.1:1", "127.0.0.1:9093", "", "2=192.0.2.2:9092"},
		{local, "n1.test:1", "127.0.0.1:9093", "", "2=127.0.0.1:9092"},
		{local, "127.0.0.1:1", "127.0.0.1:9093", "", "2=127.0.0.1:9092 1=127.0.0.1:9093"},
	} {
		cluster := fixture()
		cluster.Registry.Nodes[0].Spec.Address = c.node
		if c.listen != "" {
			cluster.Facts[1].Kafka = &status.KafkaListener{Listen: c.listen, Advertise: c.advertise}
		}
		var got []string
		for _, b := range newSnapshot(cluster.Survey(), "").brokers(c.via) {
			got = append(got, fmt.Sprintf("%d=%s:%d", b.NodeID, b.Host, b.Port))
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%+v: %q", c, got)
		}
	}
}

func TestDescribeQuorumErrors(t *testing.T) {
	t.Parallel()
	s := fixtureSnapshot()
	describe := func(topic string, partitions ...int32) *kmsg.DescribeQuorumResponse {
		return ask[*kmsg.DescribeQuorumResponse](t, s, quorumRequest(topic, partitions...), 2)
	}
	for _, c := range []struct {
		topic     string
		partition int32
		code      int16
		message   string
	}{{"absent", 0, 3, ""}, {"orders", 1, 3, ""}, {"stuck", 0, 6, "no leader"}, {"audit", 0, 42, "no group, owner n3"}} {
		p := describe(c.topic, c.partition).Topics[0].Partitions[0]
		if p.ErrorCode != c.code || p.Partition != c.partition || p.LeaderID != -1 ||
			c.message != "" && !strings.Contains(*p.ErrorMessage, c.message) {
			t.Errorf("%+v: %+v", c, p)
		}
	}
	res := describe("orders", make([]int32, PartitionsMax)...)
	if list := res.Topics[0].Partitions; len(list) != 1 || list[0].LeaderEpoch != math.MaxInt32 {
		t.Errorf("a repeated partition with a large term: %+v", list)
	}
	if res = describe("orders", make([]int32, PartitionsMax+1)...); res.ErrorCode != 42 || len(res.Topics) != 0 {
		t.Errorf("too many partitions: %+v", res)
	}
}

// Kafka's tool looks the leader up among the voters. Version 3 has the committed voters for that.
func TestLeavingControlLeaderStaysAVoter(t *testing.T) {
	t.Parallel()
	for _, demoted := range []bool{false, true} {
		c := fixture()
		for _, g := range c.Facts[1].Groups {
			r := g.Replication
			if r.CurrentMembers = slices.Clone(r.CurrentMembers[1:]); demoted {
				r.CurrentMembers = append(r.CurrentMembers, status.Replica{Replica: 11, Node: 1, Learner: true})
			}
		}
		s := newSnapshot(c.Survey(), "")
		for _, asked := range []struct {
			topic   string
			version int16
			voters  []int32
		}{{controlTopic, 2, []int32{2, 3, 1}}, {controlTopic, 3, []int32{2, 3}}, {"orders", 2, []int32{2, 3}}} {
			req := quorumRequest(asked.topic, 0)
			req.Version = asked.version
			p := s.describeQuorum(req).Topics[0].Partitions[0]
			var voters []int32
			for _, v := range p.CurrentVoters {
				voters = append(voters, v.ReplicaID)
			}
			if !slices.Equal(voters, asked.voters) || (len(p.Observers) == 1) != (demoted && len(voters) == 2) {
				t.Errorf("demoted %t, %+v: %+v", demoted, asked, p)
			}
		}
	}
}

// Version 3 is kmsg's version 2 with one more array before the observers.
func TestVersion3ExtendsVersion2(t *testing.T) {
	t.Parallel()
	c := fixture()
	r := c.Facts[1].Groups[0].Replication
	r.CommittedMembers = r.CommittedMembers[1:2]
	s := newSnapshot(c.Survey(), "")
	v2, v3 := respondTo(t, s, quorumRequest(controlTopic, 0), 2), respondTo(t, s, quorumRequest(controlTopic, 0), 3)
	committed := "02" + "00000002" + strings.Repeat("2", 32) + "0000000000000015" +
		strings.Repeat("00000000000003e8", 2) + "00"
	// The header's tags, the response, the topic, the partition, and three current voters of 45 bytes each.
	at := 2 * (1 + 4 + 1 + len(controlTopic) + 1 + 23 + 1 + 3*45)
	want := hex.EncodeToString(v2)
	if want = want[:at] + committed + want[at:]; hex.EncodeToString(v3) != want {
		t.Errorf("got  %x\nwant %s", v3, want)
	}
}

// Any bytes give an error or a response that is well framed, bounded by the request, and readable by kmsg.
func FuzzRequest(f *testing.F) {
	for _, version := range []int16{0, 1, 3, 9, 13} {
		f.Add(frameOf(kmsg.NewPtrApiVersionsRequest(), version))
		f.Add(frameOf(kmsg.NewPtrMetadataRequest(), version))
		f.Add(frameOf(&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("orders")}}}, version))
		f.Add(frameOf(quorumRequest("orders", 0, 1), version))
	}
	for version := range int16(3) {
		f.Add(frameOf(&kmsg.DescribeClusterRequest{EndpointType: int8(version), IncludeFencedBrokers: true}, version))
	}
	f.Add(frameOf(partitionsRequest(2, nil), 0))
	f.Add(frameOf(partitionsRequest(1, &cursor{Topic: "orders", Partition: 1}, "stuck", "orders", "x"), 0))
	s := fixtureSnapshot()
	f.Fuzz(func(t *testing.T, data []byte) {
		r, err := readRequest(bytes.NewReader(data))
		if err != nil {
			return
		}
		b, err := r.respond(s, direct)
		if err != nil {
			return
		}
		if int(binary.BigEndian.Uint32(b)) != len(b)-4 || !bytes.Equal(b[4:8], data[8:12]) || len(b) > 4096+16*len(data) {
			t.Fatalf("response %x", b)
		}
		m := r.message
		if m == nil || m.GetVersion() > m.MaxVersion() {
			return
		}
		if b = b[8:]; m.IsFlexible() && r.needsSnapshot() {
			b = b[1:]
		}
		if err := m.ResponseKind().ReadFrom(b); err != nil {
			t.Fatalf("response %x: %v", b, err)
		}
	})
}
