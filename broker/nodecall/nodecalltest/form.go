// Package nodecalltest checks that a call between nodes keeps the JSON of a release.
package nodecalltest

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"io"
	"reflect"
	"testing"

	"weida/broker/nodecall"
	"weida/raftstore"
)

// links lead to a node that answers with a function.
type links func(request []byte) ([]byte, error)

func (links) Number() raftstore.NodeID        { return 1 }
func (links) Reachable(raftstore.NodeID) bool { return true }

func (l links) Ask(_ context.Context, _ raftstore.NodeID, request []byte) ([]byte, error) {
	return l(request)
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// readsAs reports whether a release decodes some JSON as a value.
func readsAs[T any](text []byte, want T) bool {
	var got T
	return json.Unmarshal(text, &got) == nil && reflect.DeepEqual(got, want)
}

// CheckForm checks that a release and this build understand each other's request and reply. This build has them as q
// and a, and the release as req and rep.
func CheckForm[Q, A, Req, Rep any](t *testing.T, c nodecall.Call[Q, A], uid uint64, q Q, a A, req Req, rep Rep) {
	t.Helper()
	m := nodecall.NewMembers("", nil)
	m.Links = links(func(request []byte) ([]byte, error) {
		if !readsAs(request, req) {
			t.Errorf("%s: a release misreads the request %s", c.Name, request)
		}
		var b bytes.Buffer
		z := gzip.NewWriter(&b)
		err := errors.Join(json.NewEncoder(z).Encode(rep), z.Close())
		return b.Bytes(), err
	})
	if got := must(c.ForGroup(t.Context(), m, 2, uid, q)); !reflect.DeepEqual(got, a) {
		t.Errorf("%s: a release's reply is read as %+v", c.Name, got)
	}

	var calls nodecall.Table[*testing.T]
	nodecall.DeclareForGroup(&calls, c.Name, func(t *testing.T, _ context.Context, gotUID uint64, got Q) (A, error) {
		if gotUID != uid || !reflect.DeepEqual(got, q) {
			t.Errorf("%s: a release's request is read as one of %d with %+v", c.Name, gotUID, got)
		}
		return a, nil
	})
	calls.Register(m, t)
	compressed := must(m.Serve(t.Context(), must(json.Marshal(req))))
	if reply := must(io.ReadAll(must(gzip.NewReader(bytes.NewReader(compressed))))); !readsAs(reply, rep) {
		t.Errorf("%s: a release misreads the reply %s", c.Name, reply)
	}
}
