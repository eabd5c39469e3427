package kubernetes

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"weida/broker/api/status"
	"weida/cmd/weida/internal/kubeapi"
	"weida/internal/host/certs"
)

const (
	running  = `"conditions":[{"type":"Ready","status":"True"}],` + starting
	starting = `"containerStatuses":[{"name":"weida","state":{"running":{}}}]`
	crashing = `"containerStatuses":[{"name":"weida","restartCount":2,"state":{"waiting":{"reason":"CrashLoopBackOff"}},` +
		`"lastState":{"terminated":{"exitCode":2,"message":"out of luck"}}}]`
)

func waitingFor(reason string) string {
	return `"initContainerStatuses":[{"state":{"waiting":{"reason":"` + reason + `","message":"not yet"}}}]`
}

func (o *observation) setPod(t *testing.T, name, revision, state string) {
	o.pods[name] = new(kubeapi.Pod)
	must(t, json.Unmarshal(fmt.Appendf(nil, `{"metadata":{"name":%q,"labels":{"controller-revision-hash":%q}},`+
		`"status":{%s}}`, name, revision, state), o.pods[name]))
}

// soundCluster has five outdated nodes w-0 to w-4 with the numbers 1 to 5. A queue is on the first three.
func soundCluster(t *testing.T) *observation {
	o := &observation{
		admin: "admin", revision: "new", adminRevision: "new", pods: make(map[string]*kubeapi.Pod),
		status: &status.ClusterStatus{InSync: true, Groups: []status.GroupState{
			{Group: "queue/q", Health: status.Healthy, CommittedVoters: []uint64{1, 2, 3}, InStep: 3},
		}},
	}
	o.setPod(t, "admin", "new", running)
	for i := range uint64(5) {
		m := status.Member{Live: &status.MemberLive{Reached: true}}
		m.Metadata.Name, m.Metadata.UID, m.Status.Disk = fmt.Sprint("w-", i), i+1, "disk"
		o.nodes, o.status.Nodes = append(o.nodes, m.Metadata.Name), append(o.status.Nodes, m)
		o.setPod(t, m.Metadata.Name, "old", running)
	}
	return o
}

func (o *observation) setDown(node int) {
	o.status.InSync, o.status.Nodes[node].Live.Reached = false, false
}

func (d decision) String() string {
	var words []string
	if d.evict && len(d.candidates) > 0 {
		words = append(words, "evict")
	}
	for _, p := range d.candidates {
		words = append(words, p.Metadata.Name)
	}
	if d.needsCheck && len(d.candidates) > 0 {
		words = append(words, "(checked)")
	}
	return strings.TrimSpace(strings.Join(append(words, d.wait+d.failure), " "))
}

func TestNextPod(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*observation)
		want   string
	}{
		"all are sound":             {func(*observation) {}, "evict w-4 w-3 w-2 w-1 w-0 (checked)"},
		"all are up to date":        {func(o *observation) { o.revision = "old" }, ""},
		"the admin pod is outdated": {func(o *observation) { o.setPod(t, "admin", "old", running) }, "admin"},
		"a pod is missing":          {func(o *observation) { delete(o.pods, "w-1") }, podWait("w-1", nil)},
		"no node answers":           {func(o *observation) { o.status = nil }, "no node answers"},
		"probes fail, but the node answers": {
			func(o *observation) { o.setPod(t, "w-1", "old", starting) }, "the pod w-1 is not ready: it is starting",
		},
		"a new pod is starting for long": {func(o *observation) {
			o.setPod(t, "w-4", "new", starting)
			o.setDown(4)
			o.outOfSync = lagPatience
		}, "the pod w-4 is not ready: it is starting"},
		"a new pod crashes": {func(o *observation) {
			o.setPod(t, "w-4", "new", crashing)
			o.setDown(4)
		}, "the pod w-4 does not start: the container weida exits with status 2 (): out of luck"},
		"a pull has failed, and the kubelet repeats it": {func(o *observation) {
			o.setPod(t, "w-4", "new", waitingFor("ImagePullBackOff"))
			o.setDown(4)
		}, "the pod w-4 has not started: ImagePullBackOff: not yet"},
		"a Secret of a variable is late": {func(o *observation) {
			o.setPod(t, "w-4", "new", waitingFor("CreateContainerConfigError"))
			o.setDown(4)
		}, "the pod w-4 has not started: CreateContainerConfigError: not yet"},
		"the image has no valid name": {func(o *observation) {
			o.setPod(t, "w-4", "new", waitingFor("InvalidImageName"))
			o.setDown(4)
		}, "the pod w-4 does not start: InvalidImageName: not yet"},
		"an outdated pod crashes": {func(o *observation) {
			o.setPod(t, "w-1", "old", crashing)
			o.setDown(1)
		}, "w-1"},
		"an outdated node has just stopped answering": {
			func(o *observation) { o.setDown(3) }, "the cluster is not in sync: w-3 does not answer",
		},
		"an outdated node hangs": {func(o *observation) {
			o.setDown(3)
			o.outOfSync = lagPatience
		}, "w-3 (checked) the cluster is not in sync: w-3 does not answer"},
		"two outdated nodes hang": {func(o *observation) {
			o.setDown(3)
			o.setDown(4)
			o.outOfSync = lagPatience
		}, "the cluster is not in sync: w-3 does not answer"},
		"a replica stays behind": {func(o *observation) {
			o.status.InSync, o.outOfSync = false, lagPatience
			o.status.Groups[0].InStep, o.status.Groups[0].Health = 2, status.Degraded
		}, "w-2 w-1 w-0 (checked) the cluster is not in sync: queue/q is degraded"},
		"a certificate is refused": {func(o *observation) {
			o.setPod(t, "admin", "new", starting)
			o.status.Notices = []status.Notice{{Reason: status.ReasonCertificate, Message: certs.StillServed}}
		}, "w-4 w-3 w-2 w-1 w-0 (checked)"},
		"a new node has not joined": {
			func(o *observation) { o.status.Nodes = o.status.Nodes[:4] }, "w-4 has not joined the cluster",
		},
	} {
		o := soundCluster(t)
		c.change(o)
		if got := o.next().String(); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestReplaceEndsAtAPodThatFails(t *testing.T) {
	o := soundCluster(t)
	for _, state := range []string{starting, waitingFor("ImagePullBackOff")} {
		o.setPod(t, "w-0", "new", state)
		if reason, err := awaitReplacement("w-0", o.pods["w-0"]); reason == "" || err != nil {
			t.Errorf("a pod that starts gives %q and %v", reason, err)
		}
	}
	o.setPod(t, "w-0", "new", crashing)
	if _, err := awaitReplacement("w-0", o.pods["w-0"]); err == nil || !strings.Contains(err.Error(), "out of luck") {
		t.Errorf("a pod that crashes gives %v", err)
	}
	o.pods["w-0"].Metadata.DeletionTimestamp = "now"
	if reason, err := awaitReplacement("w-0", o.pods["w-0"]); reason == "" || err != nil {
		t.Errorf("the former pod gives %q and %v", reason, err)
	}
}
