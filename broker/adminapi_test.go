package broker_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/admin"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/internal/testbed/inprocess"
	"weida/internal/testbed/virtual"
	"weida/raftstore"
)

// look returns the cluster as the admin API sees it, from the facts of the given nodes, or of all.
func (tr *trio) look(members ...int) *admin.Cluster {
	c := &admin.Cluster{Now: time.Now().UnixMilli(), Registry: admin.Registry{Version: trioGroup}}
	for i := range tr.members {
		n := control.Node{Kind: control.KindNode, Metadata: control.Metadata{Name: fmt.Sprint("n", i+1), UID: uint64(i + 1)}}
		n.Spec.Fingerprint, n.Status.State = tr.members[i].at.Fingerprint.String(), control.NodeMember
		c.Registry.Nodes = append(c.Registry.Nodes, n)
		if len(members) == 0 || slices.Contains(members, i) {
			c.Facts = append(c.Facts, admin.Facts{
				Node: uint64(i + 1), Name: fmt.Sprint("n", i+1), At: c.Now,
				Groups: []admin.Group{admin.GroupOf(tr.members[i].q.Group().Status(), "far", raftstore.TickEvery)},
			})
		}
	}
	q := control.Queue{Kind: control.KindQueue, Metadata: control.Metadata{Name: "far", UID: trioGroup}}
	q.Spec.Replicas = 3
	c.Registry.Queues = []control.Queue{q}
	return c
}

const farGroup = "queue/far"

func (tr *trio) state() admin.GroupState {
	for _, g := range tr.look().Groups() {
		if g.Group == farGroup {
			return g
		}
	}
	return admin.GroupState{}
}

func voterIDs(list []admin.ReplicaState) string {
	var ids []int32
	for _, s := range list {
		ids = append(ids, s.ReplicaID)
	}
	slices.Sort(ids)
	return fmt.Sprint(ids)
}

// With real replicas, only the leader reports for its group, and the others name it. In a steady state the current and
// committed members are equal. An uncommitted change shows only in the current members, forbids stopping a node, and
// leaves no trace once it is overwritten.
func TestQuorumOfReplicas(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		tr := newTrio(t)
		l := tr.leader()
		tr.Until("it is healthy", func() bool { return tr.state().Health == admin.Healthy })
		for i := range tr.members {
			tr.Until("everybody knows the leader", func() bool {
				r := tr.look(i).Describe([]string{farGroup})
				info, err := r.Info(farGroup)
				if i == l {
					return err == nil && info.LeaderID == int32(l+1) && voterIDs(info.Voters) == "[1 2 3]" &&
						voterIDs(info.CommittedVoters) == "[1 2 3]" && len(info.Observers) == 0 && info.HighWatermark > 1
				}
				var no *wire.Error
				return errors.As(err, &no) && no.Code == wire.NotLeader && r.Groups[0].LeaderID == int32(l+1)
			})
			if v := tr.look().CanStop(uint64(i + 1)); !canStopFar(v) {
				t.Errorf("n%d may not be stopped: %+v", i+1, v)
			}
		}

		// The leader is alone, and does not know it yet.
		tr.net.cut(raftstore.NodeID(l + 1))
		group := tr.members[l].q.Group()
		members := slices.Clone(group.Status().Replication.Current)
		members = append(members, raftstore.Member{Replica: 9, Node: 4, Learner: true})
		tr.Check(group.Reconfigure(raftstore.Change{Members: members}))
		tr.Until("the change is pending", func() bool {
			r := group.Status().Replication
			return len(r.Current) == 4 && len(r.Committed) == 3
		})
		res := tr.look(l).Describe([]string{farGroup})
		g := res.Groups[0]
		if g.ErrorCode == 0 && (voterIDs(g.Observers) != "[4]" || voterIDs(g.CommittedVoters) != "[1 2 3]") {
			t.Errorf("a pending change is told as %+v", g)
		}
		if v := tr.look(l).CanStop(uint64((l+1)%3 + 1)); canStopFar(v) {
			t.Errorf("while members are being changed a node may be stopped: %+v", v)
		}

		// The others elect another leader, which knows nothing of the change; the old one comes back.
		tr.Until("another one leads", func() bool {
			s := tr.state()
			return s.LeaderNode != 0 && s.LeaderNode != uint64(l+1) && s.Term > uint64(1)
		})
		tr.net.plug(tr.members)
		tr.Until("it is healthy again", func() bool {
			for i := range tr.members {
				if r := tr.members[i].q.Group().Status().Replication; len(r.Committed) != 3 {
					t.Fatalf("n%d: a change that was taken back is committed: %+v", i+1, r)
				}
			}
			s := tr.state()
			return s.Health == admin.Healthy && s.InStep == 3 && len(tr.members[l].q.Group().Status().Replication.Current) == 3
		})
	})
}

// canStopFar looks at the queue alone: the control group of a trio is not there.
func canStopFar(v admin.Verdict) bool {
	return !slices.ContainsFunc(v.Findings, func(f admin.Finding) bool { return f.Group == farGroup })
}

// A request that arrives as soon as the admin API listens is answered. With -race this detects a node that is not fully
// set up by then.
func TestAdminAnswersFromTheFirstMoment(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		addr := virtual.FreeAddr(t)
		stop := make(chan struct{})
		var asking sync.WaitGroup
		for range 4 {
			asking.Go(func() {
				reached := false
				for {
					select {
					case <-stop:
						return
					default:
					}
					answer, err := virtual.HTTP(nil).Get("http://" + addr + "/readyz")
					switch {
					case err == nil:
						reached = true
						if err := answer.Body.Close(); err != nil {
							t.Error(err)
						}
					case reached:
						t.Errorf("no answer: %v", err)
						return
					}
				}
			})
		}
		r := newRig(t, func(c *broker.Config) { c.Admin = addr })
		close(stop)
		asking.Wait()
		r.close()
	})
}

// rawRequest sends a request to the admin port without the checks of the admin client, and returns the status and body.
func (r *rig) rawRequest(method, path, body string, header map[string]string) (int, string) {
	r.T.Helper()
	q, err := http.NewRequestWithContext(r.Ctx, method, r.Admin(0).Address()+path, strings.NewReader(body))
	r.Check(err)
	q.Header.Set(admin.Header, "1")
	for k, v := range header {
		q.Header.Set(k, v)
	}
	q.Host = header["Host"]
	answer, err := virtual.HTTP(nil).Transport.RoundTrip(q)
	r.Check(err)
	defer answer.Body.Close()
	b, err := io.ReadAll(answer.Body)
	r.Check(err)
	return answer.StatusCode, string(b)
}

// A name is never treated as a path. It names one queue, the same over HTTP and the wire protocol.
func TestNamesAreNoPaths(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		r := newRig(t, inprocess.AdminPort)
		for _, name := range []string{
			"a/b", "/", "//", ".", "..", "../../etc", "a%2Fb", "%", "a b", "+", "?x=1", "#", "\u00e9", "e\u0301", "日本", "~x",
			"-o", "\"", "\\", "<b>", strings.Repeat("n", 512), strings.Repeat("/", 512),
		} {
			path := "/v1/queues/" + url.PathEscape(name)
			made, answer := r.rawRequest(http.MethodPut, path, `{"spec":{}}`, nil)
			if made >= 400 && made < 500 {
				t.Logf("%.20q: %d %.100s", name, made, answer)
				if status, _ := r.rawRequest(http.MethodGet, path, "", nil); status != http.StatusNotFound {
					t.Errorf("%.20q was refused, and is there: %d", name, status)
				}
				continue
			}
			if made != http.StatusCreated {
				t.Errorf("%.20q: %d %.200s", name, made, answer)
				continue
			}
			r.Until("it takes messages", func() bool { q := r.replica(name); return q != nil && q.Ready() })
			p := r.ask(&wire.OpenProducer{Queue: name, Want: wire.Stored(wire.Written)}).admitted()
			if e := p.put(1, "x"); e.Offset != 0 {
				t.Errorf("%.20q is another queue: %+v", name, e)
			}
			if status, answer := r.rawRequest(http.MethodGet, path, "", nil); status != http.StatusOK {
				t.Errorf("%.20q: %d %.200s", name, status, answer)
			}
		}
		before := r.Nodes[0].Registry().Version
		for _, c := range []struct {
			method, path, body string
			header             map[string]string
		}{
			{"PUT", "/v1/queues/evil", `{"spec":{}}`, map[string]string{"Host": "evil.example"}},
			{"PUT", "/v1/queues/evil", `{"spec":{}}`, map[string]string{"Host": "127.0.0.1.evil.example"}},
			{"PUT", "/v1/queues/evil", `{"spec":{}}`, map[string]string{"Host": "localhost@evil.example"}},
			{"PUT", "/v1/queues/evil", `{"spec":{}}`, map[string]string{"Origin": "http://127.0.0.1"}},
			{"PUT", "/v1/queues/evil", `{"spec":{}}` + strings.Repeat(" ", 2<<20), nil},
			{"PUT", "/v1/queues/evil", `{"spec":{},"spec":{}}`, nil},
			{"PUT", "/v1/queues/evil", `{"spec":{}}{"spec":{}}`, nil},
			{"PUT", "/v1/queues/evil", `{"spec":` + strings.Repeat("[", 100_000), nil},
			{"PUT", "/v1/queues/a%00b", `{"spec":{}}`, nil},
			{"PUT", "/v1/queues/%ff", `{"spec":{}}`, nil},
			{"PUT", "/v1/queues/" + strings.Repeat("n", 513), `{"spec":{}}`, nil},
			{"DELETE", "/v1/queues/demo?drainDeadline=-1s", "", nil},
			{"DELETE", "/v1/queues/demo?drainDeadline=9999999h", "", nil},
			{"DELETE", "/v1/queues/demo?drainDeadline=1s&drainDeadline=2s", "", nil},
			{"POST", "/v1/queues/demo", `{"spec":{}}`, nil},
		} {
			status, answer := r.rawRequest(c.method, c.path, c.body, c.header)
			if status < 400 || status >= 500 {
				t.Errorf("%s %.40s %.40s %v: %d %.200s", c.method, c.path, c.body, c.header, status, answer)
			}
		}
		for _, q := range r.Nodes[0].Registry().Queues {
			if q.Metadata.DeletionTimestamp != 0 || q.Metadata.ResourceVersion > before {
				t.Errorf("%+v", q.Metadata)
			}
		}
	})
}
