package broker_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"weida/broker"
	"weida/broker/admin"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/fsync"
	"weida/fsync/faultfs"
)

// recoverAlone recovers a cluster from the directory of one node.
func recoverAlone(c broker.Config) (plan *broker.RecoveryPlan, err error) {
	var r broker.Recovery
	defer func() { err = errors.Join(err, r.Close()) }()
	if err := r.AddDirectory(c); err != nil {
		return nil, err
	}
	if plan, _, err = r.Plan(); err != nil {
		return nil, err
	}
	return plan, r.Apply()
}

// survivorOf returns a stopped cluster of three whose queue q holds five messages.
func survivorOf(t *testing.T) *clusterRig {
	r := newCluster(t, 3)
	c := r.client()
	r.filled(c, "q", 5)
	c.Close()
	for i := range r.nodes {
		r.stop(i)
	}
	return r
}

// serves starts the first node, and checks that it is a cluster of its own whose queue q holds the messages.
func (r *clusterRig) serves(numbers ...int) {
	r.t.Helper()
	r.start(0)
	defer r.stop(0)
	if err := r.nodes[0].MakeQueue(r.ctx, "new", control.QueueSpec{Replicas: 1}); err != nil {
		r.t.Fatal(err)
	}
	c, err := client.Dial(r.ctx, client.Options{Identity: r.key, Trust: r.trust, Addrs: []string{r.configs[0].Listen}})
	if err != nil {
		r.t.Fatal(err)
	}
	defer c.Close()
	var want []string
	for _, n := range numbers {
		want = append(want, fmt.Sprint("message ", n))
	}
	if got := r.consume(c, "q", len(want)); !slices.Equal(got, want) || len(r.nodes[0].Registry().Nodes) != 1 {
		r.t.Fatalf("it holds %q, want %q, and has the nodes %v", got, want, r.nodes[0].Registry().Nodes)
	}
}

// releasingFS lets a dead process release its locks, as the kernel does.
type releasingFS struct{ fsync.FS }

func (releasingFS) Lock(name string) (io.Closer, error) { return fsync.OS().Lock(name) }

// A recovery that dies at any change of the disk is completed by the same command, or by a start once it has begun.
func TestRecoveryInterrupted(t *testing.T) {
	t.Parallel()
	r := survivorOf(t)
	original, plans, step := r.configs[0].Dir, make(map[string]bool), 11
	if os.Getenv("WEIDA_RECOVERY") != "" {
		step = 1
	}
	for n, died := 1, true; died; n += step {
		r.configs[0].Dir = filepath.Join(t.TempDir(), "data")
		r.copyDir(original, r.configs[0].Dir)
		c, files := r.configs[0], faultfs.New(fsync.OS())
		files.Count(faultfs.Changes...)
		files.DieBefore(n)
		broker.OnFiles(&c, releasingFS{files})
		_, err := recoverAlone(c)
		if died = err != nil; died && !errors.Is(err, faultfs.ErrDied) {
			t.Fatalf("call %d: %v", n, err)
		}
		if _, err := os.Stat(filepath.Join(c.Dir, "recovered")); err != nil || n%2 == 0 {
			plan, err := recoverAlone(r.configs[0])
			if err != nil {
				t.Fatalf("after dying at call %d: %v", n, err)
			}
			plans[plan.ID] = true
		}
		r.serves(0, 1, 2, 3, 4)
	}
	if len(plans) != 1 {
		t.Errorf("the runs had the plans %v", plans)
	}
}

// A message whose body the survivor lacks is reported and left out.
func TestRecoveryWithoutABody(t *testing.T) {
	t.Parallel()
	r := newCluster(t, 3)
	c := r.client()
	p := r.filled(c, "q", 2)
	body := bytes.Repeat([]byte("a large body"), 100_000)
	large := client.Message{
		Body: bytes.NewReader(body), Length: int64(len(body)), Want: wire.Replicated(3, wire.Flushed), Within: time.Minute,
	}
	if res, err := p.Publish(r.ctx, large); err != nil || res.Outcome != client.OK {
		t.Fatal(res, err)
	}
	r.publish(p, 3, 1)
	r.confirmsThree(c, "q")
	c.Close()
	for i := range r.nodes {
		r.stop(i)
	}
	r.flip(0, "a large bodya large body")
	plan, err := recoverAlone(r.configs[0])
	if err != nil {
		t.Fatal(err)
	}
	if q := plan.Queues[0]; q.Copies[0].Discarded != 1 || !strings.Contains(q.Loss, "1 earlier messages") {
		t.Errorf("the plan is %+v", q)
	}
	r.serves(0, 1, 3)
}

// Surveys that are damaged, out of date or of another cluster are refused.
func TestRecoveryRefusesSurveys(t *testing.T) {
	t.Parallel()
	survey := func(c broker.Config) []byte {
		var r broker.Recovery
		if err := r.AddDirectory(c); err != nil {
			t.Fatal(err)
		}
		b, err := r.Survey(0)
		if err = errors.Join(err, r.Close()); err != nil {
			t.Fatal(err)
		}
		return b
	}
	r, other := survivorOf(t), survivorOf(t)
	old := survey(r.configs[0])
	for i := range r.nodes {
		r.start(i)
	}
	r.make("later", control.QueueSpec{Replicas: 3})
	for i := range r.nodes {
		r.stop(i)
	}
	for want, b := range map[string][]byte{
		"cut short":          old[:len(old)/2],
		"was edited":         bytes.Replace(old, []byte(`"term": `), []byte(`"term": 1`), 1),
		"damaged or was":     bytes.Replace(old, []byte(`"fenced": {`), []byte(`"fenced": {"keys": ["x"]`), 1),
		"of format 2":        bytes.Replace(old, []byte(`"format": 1`), []byte(`"format": 2`), 1),
		"has changed since":  old,
		"different clusters": survey(other.configs[1]),
	} {
		var x broker.Recovery
		err := errors.Join(x.AddDirectory(r.configs[0]), x.AddSurvey(b))
		if err == nil {
			_, _, err = x.Plan()
		}
		if err = errors.Join(err, x.Close()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q: %v", want, err)
		}
	}
}

// planOf plans the recovery from the directories of some nodes.
func planOf(t *testing.T, configs ...broker.Config) *broker.RecoveryPlan {
	t.Helper()
	var r broker.Recovery
	var err error
	for _, c := range configs {
		err = errors.Join(err, r.AddDirectory(c))
	}
	plan, _, planErr := r.Plan()
	if err = errors.Join(err, planErr, r.Close()); err != nil {
		t.Fatal(err)
	}
	return plan
}

// Directories that lack files are surveyed as they are, and count only for what they hold.
func TestRecoveryOfIncompleteDirectories(t *testing.T) {
	t.Parallel()
	r := survivorOf(t)
	if plan := planOf(t, r.configs[:2]...); !plan.Majority {
		t.Errorf("two whole directories are no majority: %+v", plan)
	}
	lost, err := filepath.Glob(filepath.Join(r.configs[1].Dir, "groups", "*", "*.seg"))
	if err != nil {
		t.Fatal(err)
	}
	lock := filepath.Join(r.configs[0].Dir, "LOCK")
	for _, path := range append(lost, lock) {
		if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
	}
	plan := planOf(t, r.configs[:2]...)
	if q := plan.Queues[0]; plan.Majority || q.Keep != q.Copies[0].Node || q.Copies[1].Damage == "" {
		t.Errorf("the second directory counts without its logs: %+v", plan)
	}
	if _, err := os.Stat(lock); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("planning has created the lock file: %v", err)
	}
	if _, err := recoverAlone(r.configs[0]); err != nil {
		t.Fatal(err)
	}
	r.serves(0, 1, 2, 3, 4)
}

// A queue is recovered in a running cluster, and its node then starts with a registry from before the recovery. The
// queue serves again once the registry has caught up, whether its log was an owner's by then or a new replica's.
func TestRecoveryWithStaleRegistry(t *testing.T) {
	t.Parallel()
	t.Run("owner", func(t *testing.T) { testStaleRegistry(t, false) })
	t.Run("growing", func(t *testing.T) { testStaleRegistry(t, true) })
}

func testStaleRegistry(t *testing.T, grows bool) {
	t.Parallel()
	r := newClusterWith(t, 5, func(c *broker.Config) { c.Admin = "127.0.0.1:0" })
	r.awaitNewestVersion()
	pins := control.PlacementSpec{Nodes: []string{"n1", "n4", "n5"}}
	r.make("q", control.QueueSpec{Replicas: 3, Placement: pins})
	r.placed("q", func(rows []control.Replica) bool {
		q := r.nodes[0].Registry().Queues
		return len(q) == 1 && !slices.ContainsFunc(q[0].Status.Placement, func(p control.Replica) bool { return !p.Made })
	})
	c := r.client()
	p, err := c.Producer(r.ctx, "q", client.ProducerOptions{ID: "p", Want: wire.Replicated(3, wire.Flushed)})
	if err != nil {
		t.Fatal(err)
	}
	r.publish(p, 0, 3)
	c.Close()
	for _, i := range []int{3, 4, 0} {
		r.stop(i)
	}
	controlLog, stale := filepath.Join(r.configs[0].Dir, "groups", "1"), filepath.Join(r.dir, "stale")
	r.copyDir(controlLog, stale)
	r.start(0)

	post := func(query string, q admin.RecoverRequest) (status int, a admin.RecoverResponse) {
		body, err := json.Marshal(q)
		if err != nil {
			t.Fatal(err)
		}
		url := fmt.Sprintf("http://%v/v1/quorum/recover%s", r.nodes[1].AdminAddr(), query)
		req, err := http.NewRequestWithContext(r.ctx, http.MethodPost, url, bytes.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		req.Header = http.Header{"Content-Type": {"application/json"}, "X-Weida": {"1"}}
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(json.NewDecoder(res.Body).Decode(&a), res.Body.Close()); err != nil {
			t.Fatal(err)
		}
		return res.StatusCode, a
	}
	var plan admin.RecoverResponse
	r.until("the dry run names the survivor", func() bool {
		_, plan = post("?dryRun=1", admin.RecoverRequest{Group: "queue/q"})
		return plan.Keep == "n1"
	})
	wantStep := control.Adding
	if !grows {
		wantStep = control.Steady
		r.change(control.Mutation{Verb: control.Apply, Kind: control.KindQueue, Name: "q", Queue: &control.QueueSpec{
			Replicas: 1, Placement: control.PlacementSpec{Nodes: []string{"n1"}},
		}})
		r.until("the queue begins to shrink", func() bool { return r.nodes[1].Registry().Queues[0].Status.Step != wantStep })
		_, plan = post("?dryRun=1", admin.RecoverRequest{Group: "queue/q"})
	}
	for _, try := range []struct {
		plan string
		want int
	}{{"", http.StatusBadRequest}, {"another", http.StatusConflict}, {plan.Plan, http.StatusOK}} {
		if got, _ := post("", admin.RecoverRequest{Group: "queue/q", Plan: try.plan}); got != try.want {
			t.Fatalf("the plan %q: status %d, want %d", try.plan, got, try.want)
		}
	}
	r.until("the node has taken the log over", func() bool {
		st := r.nodes[1].Registry().Queues[0].Status
		return st.Step == wantStep && (grows || len(st.Placement) == 1)
	})
	for i := range r.nodes {
		r.stop(i)
	}
	// This stands for a power cut after which the node does not know that its last entries were committed.
	if err := errors.Join(os.RemoveAll(controlLog), os.Rename(stale, controlLog)); err != nil {
		t.Fatal(err)
	}
	r.start(0)
	if groups := r.nodes[0].Local().Groups; !grows && len(groups) != 1 {
		t.Errorf("the owner's log is open as the replica that was given up: %+v", groups)
	}
	r.start(1)
	r.start(2)
	if got := r.consume(r.client(), "q", 3); !slices.Equal(got, []string{"message 0", "message 1", "message 2"}) {
		t.Errorf("the queue holds %q", got)
	}
}
