package admin

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"log/slog"
	"math"
	"net/http"
	"strconv"

	"github.com/go-json-experiment/json/jsontext"

	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/nodecall"
	"weida/broker/wire"
)

// quorumRoutes serves the state of the groups, the checks, and the changes of a group's leader.
type quorumRoutes struct {
	*observer
	changes      *changeLimits
	log          *slog.Logger
	replicaTimes status.ReplicaTimes
}

// describePath is the path of a POST that changes nothing.
const describePath = "/v1/quorum/describe"

func (s *quorumRoutes) routes() []httpapi.Route {
	return []httpapi.Route{
		httpapi.JSON(redacting(s.clusterStatus, redactCluster), httpapi.Route{
			Method: "GET", Path: "/v1/cluster", Needs: httpapi.ClusterViewer,
			Summary: "the state of all nodes and groups, the worst first",
			Params: []httpapi.Param{
				{Name: "dormant", Doc: "list at most this many of the dormant queues that are in the same state"},
			},
		}),
		httpapi.JSON(redacting(s.localFacts, redactFacts), httpapi.Route{
			Method: "GET", Path: "/v1/local/groups", Needs: httpapi.ClusterViewer,
			Summary: "what this node knows of its groups",
		}),
		{
			Method: "POST", Path: describePath, Needs: httpapi.ClusterViewer, Serve: s.describe,
			Summary: "leaders and voters of groups", Body: status.QuorumRequest{}, Answers: httpapi.OK(status.QuorumResponse{}),
			Params: []httpapi.Param{
				{Name: "relay", Doc: "1 asks the other nodes too; otherwise only groups that this node leads are described"},
			},
		},
		httpapi.JSON(s.transfer, httpapi.Route{
			Method: "POST", Path: "/v1/quorum/transfer-leader", Needs: httpapi.ClusterAdmin,
			Summary: "transfer a group's leadership to another voter", Body: status.TransferRequest{},
			Params: []httpapi.Param{
				paramDryRun,
				{Name: "stay", Doc: "1 refuses the request if the leader is on another node, instead of forwarding it"},
			},
		}),
		httpapi.JSON(s.recoverQueue, httpapi.Route{
			Method: "POST", Path: "/v1/quorum/recover", Needs: httpapi.ClusterAdmin,
			Summary: "continue a queue that has lost its majority from its most advanced replica",
			Params:  []httpapi.Param{paramDryRun}, Body: status.RecoverRequest{},
		}),
		httpapi.JSON(s.canStop(status.CanStopNamed), httpapi.Route{
			Method: "GET", Path: "/v1/check/" + status.CheckCanStop + "/{name}", Needs: httpapi.ClusterViewer,
			Summary: "whether every group keeps its majority of committed voters without the node",
		}),
		httpapi.JSON(s.canStop(status.CanStopZone), httpapi.Route{
			Method: "GET", Path: "/v1/check/" + status.CheckCanStopZone + "/{name}", Needs: httpapi.ClusterViewer,
			Summary: "whether every group keeps its majority of committed voters without the zone's nodes",
		}),
		judging(s.observer, (*status.Cluster).Leaderless, "/v1/check/"+status.CheckLeaderless, "which groups have no leader"),
		judging(s.observer, (*status.Cluster).UnderReplicated, "/v1/check/"+status.CheckUnderReplicated,
			"which groups have fewer voters in sync than are wanted"),
	}
}

func (s *quorumRoutes) clusterStatus(c *httpapi.Call) (status.ClusterStatus, error) {
	most, err := strconv.Atoi(cmp.Or(c.Query["dormant"], strconv.Itoa(math.MaxInt)))
	if err != nil || most < 1 {
		return status.ClusterStatus{}, httpapi.Bad("dormant is a whole number above 0, not %q",
			status.Clip(c.Query["dormant"]))
	}
	return s.cluster(c.Context()).BriefStatus(most), nil
}

func (s *quorumRoutes) localFacts(*httpapi.Call) (status.Facts, error) {
	facts := s.node.LocalInFull()
	s.stalls.Note(&facts)
	return facts, nil
}

// judging returns a route that applies a rule to the facts of all nodes.
func judging[T any](o *observer, rule func(*status.Cluster) T, path, summary string) httpapi.Route {
	return httpapi.JSON(func(c *httpapi.Call) (T, error) { return rule(o.cluster(c.Context())), nil },
		httpapi.Route{Method: "GET", Path: path, Needs: httpapi.ClusterViewer, Summary: summary})
}

// canStop serves the can-stop check for the node named in the path.
func (s *quorumRoutes) canStop(
	rule func(*status.Cluster, string) (status.Verdict, error),
) func(*httpapi.Call) (status.Verdict, error) {
	return func(c *httpapi.Call) (status.Verdict, error) {
		v, err := rule(s.cluster(c.Context()), c.Name)
		if err != nil {
			return v, refusedByRule(err)
		}
		return v, nil
	}
}

// describe serves a QuorumRequest. With relay=1 it asks the other nodes too.
func (s *quorumRoutes) describe(w http.ResponseWriter, c *httpapi.Call) error {
	relay, err := c.Flag("relay")
	if err != nil {
		return err
	}
	var q status.QuorumRequest
	if err := readJSON(c, &q); err != nil {
		return err
	}
	version := status.QuorumVersion
	if q.Version != nil {
		version = *q.Version
	}
	if version < 0 || version > status.QuorumVersion {
		return httpapi.WrongField("version", "the versions are 0 to %d, not %d", status.QuorumVersion, version)
	}
	k := s.local()
	if relay {
		s.addOthers(c.Context(), k)
	}
	r := k.Describe(q.Groups)
	for i := range r.Groups {
		s.replicaTimes.Keep(&r.Groups[i])
	}
	r.Version = version
	httpapi.Write(w, http.StatusOK, "application/json", ofVersion(httpapi.Encode(r), version))
	return nil
}

// sinceVersion is the version that added each field. All others are in version 0.
var sinceVersion = map[string]int{
	"lastFetchTimestamp": 1, "lastCaughtUpTimestamp": 1,
	"errorMessage": 2, "nodes": 2, "replicaDirectoryId": 2,
	"committedVoters": 3, "disk": 3, "lost": 3,
}

// ofVersion removes the fields that are newer than version from an encoded response.
func ofVersion(response []byte, version int) []byte {
	var out bytes.Buffer
	dec, enc := jsontext.NewDecoder(bytes.NewReader(response)), jsontext.NewEncoder(&out)
	for {
		t, err := dec.ReadToken()
		in, n := dec.StackIndex(dec.StackDepth())
		switch {
		case errors.Is(err, io.EOF):
			return out.Bytes()
		case err != nil:
		case t.Kind() == '"' && in == '{' && n%2 == 1 && sinceVersion[t.String()] > version: // a name
			err = dec.SkipValue()
		default:
			err = enc.WriteToken(t)
		}
		if err != nil {
			panic("bug: admin: cannot filter a response: " + err.Error())
		}
	}
}

// transfer asks a group's leader to let another voter lead.
func (s *quorumRoutes) transfer(c *httpapi.Call) (a status.TransferResponse, err error) {
	dry, dryErr := c.Flag("dryRun")
	stay, stayErr := c.Flag("stay")
	if err := cmp.Or(dryErr, stayErr); err != nil {
		return a, err
	}
	var q status.TransferRequest
	if err := readJSON(c, &q); err != nil {
		return a, err
	}
	c.Note("group", q.Group)
	c.Note("to", q.To)
	if err := s.changes.begin(c); err != nil {
		return a, err
	}
	defer s.changes.end(c)
	t, err := status.PlanTransfer(s.clusterOfGroup(c.Context(), q.Group), q)
	if err != nil {
		return a, refusedByRule(err)
	}
	a = t.Response
	a.DryRun = dry
	ctx, cancel := s.changes.withTimeout(c)
	defer cancel()
	recorded := false
	switch {
	case dry:
	case a.Begun:
		err = s.node.Transfer(ctx, t.Group, t.To, stay)
	case t.MayStay && !stay:
		recorded, err = s.ops.placeLeader(ctx, t.Group, t.To)
	}
	if err != nil {
		return a, notTransferred(err)
	}
	c.Audit.Unchanged = !a.Begun && !recorded
	return a, nil
}

// notTransferred converts the error of a transfer that was not started.
func notTransferred(err error) error {
	switch code := nodecall.CodeOf(err); code {
	case wire.ChangePending, wire.NoGroup, wire.NotLeader, wire.Unsafe, wire.Conflict:
		detail := err.Error()
		if told, ok := errors.AsType[*wire.Error](err); ok {
			detail = told.Detail
		}
		return httpapi.Refuse(http.StatusConflict, code, "%s", detail)
	default:
		return notAnswered(err)
	}
}

// recoverQueue gives up all replicas of a queue but the most advanced one that answers.
func (s *quorumRoutes) recoverQueue(c *httpapi.Call) (a status.RecoverResponse, err error) {
	dry, err := c.Flag("dryRun")
	if err != nil {
		return a, err
	}
	var q status.RecoverRequest
	if err := readJSON(c, &q); err != nil {
		return a, err
	}
	c.Note("group", q.Group)
	c.Note("plan", q.Plan)
	if err := s.changes.begin(c); err != nil {
		return a, err
	}
	defer s.changes.end(c)
	a, command, err := status.PlanRecovery(s.clusterOfGroup(c.Context(), q.Group), q.Group)
	a.DryRun = dry
	switch {
	case err != nil:
		return a, refusedByRule(err)
	case dry:
		return a, nil
	case q.Plan == "":
		return a, httpapi.WrongField("plan", "it is missing; a dry run returns it, with what may be lost")
	case q.Plan != a.Plan:
		return a, httpapi.Refuse(http.StatusConflict, wire.Conflict, "the replicas have changed since the dry run; repeat it")
	}
	ctx, cancel := s.changes.withTimeout(c)
	defer cancel()
	res, err := s.node.Commit(ctx, control.Command{Recover: &command})
	if err != nil {
		return a, notAnswered(err)
	}
	if res.Err != nil {
		return a, refusedBy(res.Err, nil)
	}
	s.log.Warn("admin recovery of a queue", "group", a.Group, "keep", a.Keep, "mayBeLost", a.Loss)
	return a, nil
}
