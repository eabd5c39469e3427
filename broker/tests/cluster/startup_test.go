//go:build full

package cluster_test

import (
	"fmt"
	"io"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/broker/wire"
	"weida/fsync"
	"weida/fsync/faultfs"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// slowStart is a cluster in which the logs of the idle queues do not open until finish is called. The other queues
// come after them in the order of opening.
type slowStart struct {
	*rig.Cluster
	files   []*faultfs.FS
	idle    []string
	gates   []*faultfs.Gate
	opening sync.WaitGroup
	opened  [3]*broker.Node // set by the goroutines of opening
}

func newSlowStart(t *testing.T, nodes int) *slowStart {
	s := new(slowStart)
	s.Cluster = rig.NewCluster(t, nodes, func(c *broker.Config) {
		s.files = append(s.files, faultfs.New(fsync.OS()))
		if rig.OnFiles(c, s.files[len(s.files)-1]); nodes == 1 {
			inprocess.Seedless(c)
		}
	})
	for i := range min(16*runtime.GOMAXPROCS(0), 64) + 1 { // more than a node opens at a time
		s.idle = append(s.idle, fmt.Sprintf("idle%02d", i))
		s.ApplyQueue(s.idle[i], control.QueueSpec{Replicas: nodes})
	}
	for _, name := range s.idle {
		s.Placed(name, func(rows []control.Replica) bool { return nodes == 1 || rig.AllMade(rows) })
	}
	t.Cleanup(s.finish) // before the nodes stop
	return s
}

// restart stops nodes, and starts them without waiting.
func (s *slowStart) restart(nodes ...int) {
	var dirs []string
	for _, name := range s.idle {
		dirs = append(dirs, filepath.Base(s.GroupDir(0, name)))
	}
	s.Stop(nodes...)
	for _, i := range nodes {
		for _, dir := range dirs {
			manifest := filepath.Join(s.Configs[i].Dir, "groups", dir, "manifest")
			s.gates = append(s.gates, s.files[i].Gate(faultfs.Match{Op: faultfs.OpOpen, Path: manifest}))
		}
		s.opening.Go(func() {
			var err error
			if s.opened[i], err = broker.Open(s.Configs[i]); err != nil {
				s.T.Error(err)
			}
		})
	}
}

// finish lets the logs open, and waits until Open has returned on every node.
func (s *slowStart) finish() {
	for _, g := range s.gates {
		g.Open()
	}
	s.opening.Wait()
	for i, n := range s.opened {
		if n != nil {
			s.Nodes[i] = n
		}
	}
	s.gates, s.opened = nil, [3]*broker.Node{}
}

// The nodes serve a queue that a client asks for while other logs are unopened. The idle queues follow by themselves,
// and so does the end of a time to live.
func TestNodeServesWhileItOpensItsLogs(t *testing.T) {
	t.Parallel()
	for _, nodes := range [][]int{{0}, {0, 1, 2}} {
		virtual.Run(t, fmt.Sprint(len(nodes)), func(t *testing.T) {
			s := newSlowStart(t, len(nodes))
			ttl := control.DeliveryPolicy{TTL: control.Duration(20 * time.Second)}
			s.MakeQueue("urgent", control.QueueSpec{Replicas: len(nodes)})
			s.AwaitNewestVersion()
			s.MakeQueue("waking", control.QueueSpec{Replicas: len(nodes), Delivery: ttl})
			c := s.Client()
			s.PublishOne(c, "urgent", "a", []byte("before"))
			s.PublishOne(c, "waking", "a", []byte("expires"))
			c.Close()
			s.restart(nodes...)
			c = s.Client(0)
			s.PublishOne(c, "urgent", "b", []byte("after"))
			if got := strings.Join(s.Consume(c, "urgent", 2), " "); got != "before after" {
				t.Errorf("the queue has %q", got)
			}
			s.finish()
			s.AwaitLive("waking", "the message expires", func(l status.Live) bool { return l.Expired == 1 })
			for _, name := range s.idle {
				s.Until(name+" has a leader", func() bool { return s.Live(name).Leader != "" })
			}
		})
	}
}

// A node that opens its logs is not ready for a rolling restart to go on, and takes part in the queues that are in use.
func TestPeersHaveTheirQueuesOpenedFirst(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		s := newSlowStart(t, 3)
		s.MakeQueue("urgent", control.QueueSpec{Replicas: 3})
		s.Placed("urgent", rig.AllMade)
		s.Configs[2].Monitor = s.FreeAddr()
		s.restart(2)
		p := s.Producer(s.Client(0), "urgent", client.ProducerOptions{ID: "p", Want: wire.Replicated(3, wire.Flushed)})
		s.Until("all three replicas store a message", func() bool {
			result, err := p.Publish(s.Ctx, client.Message{Bytes: []byte("x")})
			return err == nil && result.Outcome == client.OK
		})
		answer, err := virtual.HTTP(nil).Get("http://" + s.Configs[2].Monitor + "/readyz")
		s.Check(err)
		defer answer.Body.Close()
		if text, _ := io.ReadAll(answer.Body); answer.StatusCode != 503 || !strings.Contains(string(text), "left to open") {
			t.Errorf("/readyz answers %s: %s", answer.Status, text)
		}
		s.finish()
		s.AwaitStatus(0, "a healthy cluster", func(c status.ClusterStatus) bool { return c.Healthy })
	})
}
