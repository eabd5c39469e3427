package admin

import (
	"net/http"
	"strings"
	"testing"

	"weida/broker/api/status"
	"weida/broker/api/status/statustest"
	"weida/broker/control"
)

// A change of a node is proposed unless a group would lose its majority.
func TestNodeChanges(t *testing.T) {
	c := statustest.New(3)
	r := newRig(t, Options{})
	r.state = stateWithQueue(t, 7)
	r.nodes, r.local, r.others = c.Registry.Nodes, c.Facts[0], c.Facts[1:]
	r.node = func(m control.Mutation) control.Result {
		if m.Name == "n3" {
			return control.Result{Node: &r.nodes[2], Err: &control.Error{
				Reason: control.Invalid, Kind: control.KindNode, Name: "n3", Message: "two members would be left",
			}}
		}
		return control.Result{Node: &r.nodes[1], Changed: true}
	}
	got := decoded[status.NodeAnswer](t, r.want(http.StatusOK, "POST", "/v1/nodes/n2/drain?dryRun=1", ""))
	if !got.DryRun || !got.Verdict.OK || got.Node.Metadata.Name != "n2" || len(r.asked) != 0 {
		t.Errorf("%+v, asked %+v", got, r.asked)
	}
	r.want(http.StatusOK, "POST", "/v1/nodes/n2/remove?expectedVersion=3", "")
	if m := r.asked[0]; m.Verb != control.NodeRemove || *m.Expected != 3 || m.Kind != control.KindNode {
		t.Errorf("asked %+v", m)
	}
	r.want(http.StatusOK, "POST", "/v1/nodes", `{"metadata":{"name":"n9"},"spec":{"fingerprint":"f9","address":"h:1"}}`)
	if m := r.asked[1]; m.Verb != control.NodeAdd || m.Node.Fingerprint != "f9" || m.Name != "n9" {
		t.Errorf("asked %+v", m)
	}
	e := r.refused(http.StatusBadRequest, "E5003", "POST", "/v1/nodes/n3/undrain", "")
	if now, ok := e.Now.(map[string]any); !ok || now["kind"] != "Node" || !strings.Contains(e.Detail, "two members") {
		t.Errorf("%+v", e)
	}
	r.refused(http.StatusBadRequest, "E5003", "POST", "/v1/nodes", `{"metadata":{"name":"n9"},"spec":{"address":"h:1"}}`)
	r.refused(http.StatusNotFound, "E5004", "POST", "/v1/nodes/none/remove", "")
	c.Down(3)
	r.local, r.others = c.Facts[0], c.Facts[1:]
	e = r.refused(http.StatusConflict, "E5012", "POST", "/v1/nodes/n2/remove", "")
	if !strings.Contains(e.Detail, "1 of its 3 committed voters") || !strings.Contains(e.Detail, "needed: 1 more") {
		t.Errorf("refused with %s", e.Detail)
	}
	if len(r.asked) != 3 {
		t.Errorf("asked %+v", r.asked[3:])
	}
	list := decoded[List[status.Member]](t, r.want(http.StatusOK, "GET", "/v1/nodes", ""))
	if len(list.Items) != 3 || list.Kind != "NodeList" {
		t.Errorf("%+v", list)
	}
	r.want(http.StatusOK, "GET", "/v1/nodes/n3", "")
	v := decoded[status.Verdict](t, r.want(http.StatusOK, "GET", "/v1/check/can-stop/n2", ""))
	if v.OK || v.Check != "can-stop n2" {
		t.Errorf("%+v", v)
	}
	r.refused(http.StatusNotFound, "E5004", "GET", "/v1/check/can-stop/n7", "")
	s := decoded[status.ClusterStatus](t, r.want(http.StatusOK, "GET", "/v1/cluster", ""))
	if s.Healthy || s.Nodes[2].Live.Reached {
		t.Errorf("%+v", s)
	}
	if f := decoded[status.Facts](t, r.want(http.StatusOK, "GET", "/v1/local/groups", "")); len(f.Groups) != 2 {
		t.Errorf("%+v", f)
	}
}
