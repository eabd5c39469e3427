package admin

import (
	"encoding/json"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"

	"weida/broker/api/status"
	"weida/broker/api/status/statustest"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/raftstore"
)

// quorumRig returns a handler for the node of a cluster with that number.
func quorumRig(t *testing.T, c *statustest.Cluster, node int) *rig {
	r := newRig(t, Options{})
	r.state = stateWithQueue(t, 7)
	r.nodes, r.local = c.Registry.Nodes, c.Facts[node-1]
	for i := range c.Facts {
		if i != node-1 {
			r.others = append(r.others, c.Facts[i])
		}
	}
	return r
}

func describe(t *testing.T, r *rig, query, body string) status.QuorumResponse {
	t.Helper()
	return decoded[status.QuorumResponse](t, r.want(http.StatusOK, "POST", "/v1/quorum/describe"+query, body))
}

// The leader describes its group.
func TestDescribeLeader(t *testing.T) {
	c := statustest.New(3)
	g := c.QueueOn(1)
	two, three := &g.Replication.Followers[1], &g.Replication.Followers[2]
	two.Match, two.HeardMS, two.CaughtUpMS = 17, 200, 900
	three.Match, three.HeardMS, three.CaughtUpMS = 0, -1, -1
	g.Replication.Followers[0].Disk, two.Disk = "ok", "full"
	res := describe(t, quorumRig(t, c, 1), "", `{"groups":["queue/a","control"]}`)
	if res.ErrorCode != 0 || res.ErrorMessage != nil || len(res.Groups) != 2 || res.Version != 3 {
		t.Fatalf("%+v", res)
	}
	info, err := res.Info("queue/a")
	if err != nil {
		t.Fatal(err)
	}
	disk := func(n int) string {
		d := fmt.Sprint(n)
		s := strings.Repeat(d, 32)
		return s[:8] + "-" + s[:4] + "-" + s[:4] + "-" + s[:4] + "-" + s[:12]
	}
	voter := func(id int, end, fetched, caughtUp int64, diskState string) status.ReplicaState {
		return status.ReplicaState{
			ReplicaID: int32(id), ReplicaDirectoryID: disk(id), LogEndOffset: end, LastFetchTimestamp: fetched,
			LastCaughtUpTimestamp: caughtUp, Disk: diskState,
		}
	}
	voters := []status.ReplicaState{ // the leader's own row is first
		voter(1, 21, -1, 1_000_000, "ok"), voter(2, 18, 999_800, 999_100, "full"), voter(3, -1, -1, -1, ""),
	}
	want := status.QuorumInfo{
		LeaderID: 1, LeaderEpoch: 5, HighWatermark: 21, Voters: voters, CommittedVoters: voters,
		Observers: []status.ReplicaState{}, Nodes: map[int32]status.QuorumNode{
			1: {NodeID: 1, Listeners: []status.QuorumListener{{Name: status.ListenerName, Host: "127.0.0.1", Port: 7444}}},
			2: {NodeID: 2, Listeners: []status.QuorumListener{{Name: status.ListenerName, Host: "127.0.0.1", Port: 7445}}},
			3: {NodeID: 3, Listeners: []status.QuorumListener{{Name: status.ListenerName, Host: "127.0.0.1", Port: 7446}}},
		},
	}
	if !reflect.DeepEqual(info, want) {
		t.Errorf("told\n%+v, want\n%+v", info, want)
	}
	var names []string
	for i := range reflect.TypeFor[status.QuorumInfo]().NumField() {
		names = append(names, reflect.TypeFor[status.QuorumInfo]().Field(i).Name)
	}
	order := []string{
		"LeaderID", "LeaderEpoch", "HighWatermark", "Voters", "CommittedVoters", "Observers", "Nodes",
	}
	if !slices.Equal(names, order) {
		t.Errorf("the fields are in the order %v", names)
	}
}

// A replica that was given up is reported as lost until it is replaced.
func TestDescribeLost(t *testing.T) {
	c := statustest.New(3)
	c.QueueOn(1).Replication.Followers[2].HeardMS = 45_000
	c.Registry.Queues[0].Status.Placement = []control.Replica{
		{Replica: 11, Number: 1},
		{Replica: 12, Number: 2},
		{Replica: 13, Number: 3, Lost: "Emptied"},
		{Replica: 20, Number: 3}, // takes its place
	}
	voters := c.Describe([]string{"queue/a"}).Groups[0].CurrentVoters
	if voters[0].Lost != "" || voters[1].Lost != "" || voters[2].Lost != "Emptied" ||
		voters[2].LastFetchTimestamp != c.Now-45_000 {
		t.Errorf("%+v", voters)
	}
}

// A pending change is in the current voters and not in the committed ones. After a rollback it is in neither.
func TestDescribePendingChange(t *testing.T) {
	c := statustest.New(3)
	r := c.QueueOn(1).Replication
	old := r.CommittedMembers
	// The change removes n1 and adds a learner.
	r.CurrentMembers = append(slices.Clone(old), status.Replica{Replica: 14, Node: 3, Learner: true})[1:]
	r.Joint = true
	got := describe(t, quorumRig(t, c, 1), "", `{"groups":["queue/a"]}`).Groups[0]
	if ids(got.CurrentVoters) != "[2 3]" || ids(got.CommittedVoters) != "[1 2 3]" || ids(got.Observers) != "[3]" {
		t.Errorf("current %s, committed %s, observers %s", ids(got.CurrentVoters), ids(got.CommittedVoters),
			ids(got.Observers))
	}
	r.CurrentMembers = old
	got = describe(t, quorumRig(t, c, 1), "", `{"groups":["queue/a"]}`).Groups[0]
	if ids(got.CurrentVoters) != "[1 2 3]" || ids(got.CommittedVoters) != "[1 2 3]" || len(got.Observers) != 0 {
		t.Errorf("steady, and still %+v", got)
	}
}

func ids(list []status.ReplicaState) string {
	var all []int32
	for _, s := range list {
		all = append(all, s.ReplicaID)
	}
	return fmt.Sprint(all)
}

// Only the leader answers; the others say who it is and in which epoch. Without one it is -1.
func TestDescribeOnlyTheLeaderAnswers(t *testing.T) {
	c := statustest.New(3)
	for node := 2; node <= 3; node++ {
		g := describe(t, quorumRig(t, c, node), "", `{"groups":["queue/a"]}`).Groups[0]
		if g.ErrorCode != int16(wire.NotLeader) || g.LeaderID != 1 || g.LeaderEpoch != 5 || len(g.CurrentVoters) != 0 ||
			!strings.Contains(*g.ErrorMessage, "led by n1 in term 5") {
			t.Errorf("n%d tells %+v", node, g)
		}
		relayed := describe(t, quorumRig(t, c, node), "?relay=1", `{"groups":["queue/a"]}`).Groups[0]
		if relayed.ErrorCode != 0 || relayed.LeaderID != 1 || ids(relayed.CommittedVoters) != "[1 2 3]" {
			t.Errorf("n%d relays %+v", node, relayed)
		}
	}
	for n := 1; n <= 3; n++ {
		g := c.QueueOn(n)
		g.Role, g.Term, g.Replication.LeaderNode, g.Replication.LeaderReplica = status.RoleCandidate, 8, 0, 0
		g.Replication.Followers = nil
	}
	g := describe(t, quorumRig(t, c, 2), "?relay=1", `{"groups":["queue/a"]}`).Groups[0]
	if g.LeaderID != -1 || g.LeaderEpoch != 8 || g.ErrorCode != int16(wire.NotLeader) {
		t.Errorf("in an election: %+v", g)
	}
}

// An unknown group and a one-replica queue get their own errors, and the other groups are described.
func TestDescribeMixed(t *testing.T) {
	c := statustest.New(3)
	r := quorumRig(t, c, 1)
	r.local.Groups[1].Role, r.local.Groups[1].Replication = status.RoleOwner, nil
	res := describe(t, r, "", `{"groups":["queue/none","queue/a","control","b"]}`)
	want := []int16{int16(wire.NoSuchResource), int16(wire.NoGroup), 0, int16(wire.NoSuchResource)}
	for i, g := range res.Groups {
		if g.ErrorCode != want[i] || (g.ErrorMessage == nil) != (g.ErrorCode == 0) {
			t.Errorf("%s: %+v", g.Group, g)
		}
	}
	if got := *res.Groups[1].ErrorMessage; got != "no group, owner n1" {
		t.Errorf("a one-replica queue answers %q", got)
	}
	if _, err := res.Info("queue/none"); err == nil || !strings.Contains(err.Error(), "E5004") {
		t.Errorf("Info: %v", err)
	}
}

// Each version of the response has its own fields and no later ones. The request is the same.
func TestDescribeVersions(t *testing.T) {
	r := quorumRig(t, statustest.New(3), 1)
	for version := range status.QuorumVersion + 1 {
		body := r.want(http.StatusOK, "POST", "/v1/quorum/describe",
			fmt.Sprintf(`{"version":%d,"groups":["queue/a"]}`, version)).body
		for name, since := range sinceVersion {
			if got := strings.Contains(string(body), `"`+name+`":`); got != (version >= since) {
				t.Errorf("version %d: %s is there: %v", version, name, got)
			}
		}
		for _, name := range strings.Fields("leaderId leaderEpoch highWatermark currentVoters observers logEndOffset") {
			if !strings.Contains(string(body), `"`+name+`":`) {
				t.Errorf("version %d: %s is not there", version, name)
			}
		}
		// A client of version 2 reads what a node of version 3 answers to it.
		var old struct {
			Version int `json:"version"`
			Groups  []struct {
				LeaderID      int32                 `json:"leaderId"`
				CurrentVoters []status.ReplicaState `json:"currentVoters"`
			} `json:"groups"`
		}
		if err := json.Unmarshal(body, &old); err != nil || old.Version != version || len(old.Groups[0].CurrentVoters) != 3 {
			t.Errorf("version %d: %+v, %v", version, old, err)
		}
	}
	for _, version := range []string{"4", "-1"} {
		e := r.refused(http.StatusBadRequest, "E5003", "POST", "/v1/quorum/describe", `{"version":`+version+`,"groups":[]}`)
		if e.Field != "version" || !strings.Contains(e.Detail, "0 to 3") {
			t.Errorf("%+v", e)
		}
	}
}

// The time a follower was caught up never goes back under one leader, though ticks are coarse.
func TestDescribeTimesDoNotGoBack(t *testing.T) {
	c := statustest.New(3)
	r := quorumRig(t, c, 1)
	f := &r.local.Groups[1].Replication.Followers[1]
	last := int64(0)
	for _, step := range []struct{ at, heard, caught int64 }{
		{1000, 100, 300}, {1090, 100, 300}, {1100, 200, 400}, {1150, 100, 0},
	} {
		r.local.At, f.HeardMS, f.CaughtUpMS = step.at, step.heard, step.caught
		s := describe(t, r, "", `{"groups":["queue/a"]}`).Groups[0].CurrentVoters[1]
		if s.LastCaughtUpTimestamp < last || s.LastFetchTimestamp > step.at {
			t.Errorf("at %d: %+v after %d", step.at, s, last)
		}
		last = s.LastCaughtUpTimestamp
	}
	if last != 1150 {
		t.Errorf("caught up at %d", last)
	}
	f.CaughtUpMS = -1 // it is not known any more: that is said, not what was
	if s := describe(t, r, "", `{"groups":["queue/a"]}`).Groups[0].CurrentVoters[1]; s.LastCaughtUpTimestamp != -1 {
		t.Errorf("%+v", s)
	}
}

// A transfer is started only if it can succeed.
func TestTransfer(t *testing.T) {
	c := statustest.New(3)
	r := quorumRig(t, c, 2)
	var asked []string
	r.transfer = func(group, to uint64) error {
		asked = append(asked, fmt.Sprint(group, to))
		return nil
	}
	post := func(q, to string) (string, string) {
		return "/v1/quorum/transfer-leader" + q, `{"group":"queue/a","to":"` + to + `"}`
	}
	path, body := post("?dryRun=1", "n2")
	a := decoded[status.TransferResponse](t, r.want(http.StatusOK, "POST", path, body))
	want := status.TransferResponse{Group: "queue/a", From: "n1", To: "n2", Begun: true, DryRun: true}
	if a != want || len(asked) != 0 {
		t.Errorf("%+v, asked %v", a, asked)
	}
	path, body = post("", "n2")
	r.want(http.StatusOK, "POST", path, body)
	path, body = post("", "n1")
	if a := decoded[status.TransferResponse](t, r.want(http.StatusOK, "POST", path, body)); a.Begun {
		t.Errorf("it leads already, and %+v", a)
	}
	if !slices.Equal(asked, []string{"7 2"}) {
		t.Errorf("asked %v", asked)
	}
	path, body = post("", "n9")
	r.refused(http.StatusNotFound, "E5004", "POST", path, body)
	r.refused(http.StatusNotFound, "E5004", "POST", path, `{"group":"queue/none","to":"n2"}`)

	path, body = post("", "n3")
	c.QueueOn(1).Replication.Followers[2].State = "snapshot"
	if e := r.refused(http.StatusConflict, "E5012", "POST", path, body); !strings.Contains(e.Detail, "in sync") {
		t.Errorf("%+v", e)
	}
	c.QueueOn(1).Replication.Followers[2].State = "replicate"
	for err, code := range map[error]string{
		raftstore.ErrChangePending: "E5011", raftstore.ErrNoGroup: "E5013",
		&raftstore.NotLeaderError{Group: 7}: "E5014", &raftstore.ChangeError{Reason: "no"}: "E5012",
	} {
		r.transfer = func(uint64, uint64) error { return fmt.Errorf("asked: %w", err) }
		r.refused(http.StatusConflict, code, "POST", path, body)
	}
	c.QueueOn(1).Replication.Joint = true
	r.refused(http.StatusConflict, "E5011", "POST", path, body)
	c.Down(1)
	r.others[0] = c.Facts[0]
	r.refused(http.StatusServiceUnavailable, "E5014", "POST", path, body)
}

// stateWithQueue is a registry whose queue "a" has that uid.
func stateWithQueue(t *testing.T, uid uint64) *control.State {
	s := control.NewState()
	res := s.Apply(uid, control.Command{Mutation: &control.Mutation{
		Verb: control.Create, Kind: control.KindQueue, Name: "a", Queue: &control.QueueSpec{}, At: 1,
	}})
	if res.Err != nil {
		t.Fatal(res.Err)
	}
	return s
}

// A queue's live state comes from its leader, whichever node is asked. A leader that does not answer is still named
// while a replica follows it.
func TestLeaderIsMerged(t *testing.T) {
	c := statustest.New(3)
	r := newRig(t, Options{})
	r.state = stateWithQueue(t, 7)
	r.nodes, r.local, r.others = c.Registry.Nodes, c.Facts[1], []status.Facts{c.Facts[0], c.Facts[2]}
	c.QueueOn(1).Live = &status.Live{Leader: "n1", Term: 5, In: 3, Ready: 3}
	got := decoded[status.Queue](t, r.want(http.StatusOK, "GET", "/v1/queues/a", ""))
	if got.Status.Leader != "n1" || got.Live == nil || got.Live.Ready != 3 {
		t.Errorf("%+v", got)
	}
	list := decoded[List[status.Queue]](t, r.want(http.StatusOK, "GET", "/v1/queues", ""))
	if q := list.Items[0]; q.Status.Leader != "n1" || q.Live.Term != 5 {
		t.Errorf("%+v", q)
	}
	c.Down(1)
	r.others[0] = c.Facts[0]
	got = decoded[status.Queue](t, r.want(http.StatusOK, "GET", "/v1/queues/a", ""))
	if got.Status.Leader != "n1" || got.Live != nil {
		t.Errorf("%+v", got)
	}
	r.live[7] = status.Live{Leader: "n2", Term: 6}
	if got := decoded[status.Queue](t, r.want(http.StatusOK, "GET", "/v1/queues/a", "")); got.Status.Leader != "n2" {
		t.Errorf("%+v", got)
	}
	if n := decoded[status.Member](t, r.want(http.StatusOK, "GET", "/v1/nodes/n1", "")); n.Live == nil || n.Live.Reached {
		t.Errorf("%+v", n)
	}
}
