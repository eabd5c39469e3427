//go:build system

package interop

import (
	"context"
	"errors"
	"net"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	kafkaBrokers    = 3
	kafkaPartitions = 3
)

// kafkaServer is a kfake cluster with a data directory. Its topics have min.insync.replicas=2.
type kafkaServer struct {
	kafkaClient
	dir     string
	sockets []*os.File  // listening; they outlast a restart, so that nothing else can take the ports
	unclean atomic.Bool // unclean.leader.election.enable

	mu      sync.Mutex
	cluster *kfake.Cluster
}

func newKafka(t *testing.T) *kafkaServer {
	t.Helper()
	k := &kafkaServer{dir: t.TempDir()}
	for range kafkaBrokers {
		l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
		if err != nil {
			t.Fatal(err)
		}
		socket, err := l.File()
		_ = l.Close() // the file has its own descriptor
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = socket.Close() })
		k.sockets, k.addr = append(k.sockets, socket), l.Addr().String()
	}
	if err := k.start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { k.fake().Close() })
	return k
}

func (k *kafkaServer) start() error {
	next := 0
	c, err := kfake.NewCluster(
		kfake.NumBrokers(kafkaBrokers), kfake.DataDir(k.dir),
		kfake.EnableSASL(), kfake.Superuser("SCRAM-SHA-512", user, password),
		kfake.ListenFn(func(string, string) (net.Listener, error) {
			next++
			return net.FileListener(k.sockets[next-1])
		}))
	if err != nil {
		return err
	}
	c.ControlKey(kmsg.DescribeConfigs.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		return k.describeConfigs(req.(*kmsg.DescribeConfigsRequest)), nil, true
	})
	k.mu.Lock()
	defer k.mu.Unlock()
	k.cluster = c
	return nil
}

// describeConfigs answers in place of kfake, which does not know unclean.leader.election.enable.
func (k *kafkaServer) describeConfigs(req *kmsg.DescribeConfigsRequest) kmsg.Response {
	const ofTopic = kmsg.ConfigSourceDynamicTopicConfig
	resp := req.ResponseKind().(*kmsg.DescribeConfigsResponse)
	for _, r := range req.Resources {
		resp.Resources = append(resp.Resources, kmsg.DescribeConfigsResponseResource{
			ResourceType: r.ResourceType, ResourceName: r.ResourceName,
			Configs: []kmsg.DescribeConfigsResponseResourceConfig{
				{Name: "min.insync.replicas", Value: new("2"), Source: ofTopic},
				{Name: "unclean.leader.election.enable", Value: new(strconv.FormatBool(k.unclean.Load())), Source: ofTopic},
			},
		})
	}
	return resp
}

func (k *kafkaServer) fake() *kfake.Cluster {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.cluster
}

// Restart drops all connections and loads the data directory. kfake runs in this process, so it is stopped, not killed.
// Every partition then gets a new leader epoch, as after a restart of Kafka.
func (k *kafkaServer) Restart(context.Context) error {
	k.fake().Close()
	if err := k.start(); err != nil {
		return err
	}
	k.fake().ShufflePartitionLeaders()
	return nil
}

func (k *kafkaServer) Create(_ context.Context, name string) error {
	return k.fake().CreateTopic(name, kafkaPartitions, nil)
}

func (k *kafkaServer) createSingle(_ context.Context, name string, configs map[string]string) error {
	return k.fake().CreateTopic(name, 1, configs)
}

func (k *kafkaServer) setPartitions(ctx context.Context, topic string, partitions int) error {
	c, err := k.client()
	if err != nil {
		return err
	}
	defer c.Close()
	added, err := kadm.NewClient(c).UpdatePartitions(ctx, partitions, topic)
	return errors.Join(err, added.Error())
}

func (k *kafkaServer) changeLeaders(context.Context, string) error {
	k.fake().ShufflePartitionLeaders()
	return nil
}

func (k *kafkaServer) cleanLogs() {
	k.fake().ApplyRetention()
	k.fake().Compact()
}

func (k *kafkaServer) resetOffsets(ctx context.Context, group, topic string, offset int64) error {
	c, err := k.client()
	if err != nil {
		return err
	}
	defer c.Close()
	var list kadm.Offsets
	list.Add(kadm.Offset{Topic: topic, TopicID: k.fake().TopicInfo(topic).TopicID, At: offset, LeaderEpoch: -1})
	return kadm.NewClient(c).CommitAllOffsets(ctx, group, list)
}
