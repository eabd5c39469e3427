package admin

import (
	"context"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"weida/broker/api/status"
	"weida/broker/wire"
)

// usersRig is a node that records the requests about a queue's users.
type usersRig struct {
	*rig
	log lockedBuffer

	page  status.UsersPage
	end   status.EndRequest
	ended []string
	err   error
}

func newUsersRig(t *testing.T) *usersRig {
	r := &usersRig{rig: newRig(t, Options{})}
	h := newHandler(r, Options{Log: slog.New(slog.NewTextHandler(&r.log, nil))})
	h.queue.users = r
	r.h = h
	r.want(http.StatusCreated, "PUT", "/v1/queues/eu%2Fq", `{"spec":{}}`)
	r.log.take()
	return r
}

func (r *usersRig) Subscriptions(_ context.Context, _ uint64, page status.UsersPage) (status.SubscriptionList, error) {
	r.page = page
	return status.SubscriptionList{Items: []status.Subscription{{ID: "s"}}, Next: status.NextPage("t\xff")}, r.err
}

func (r *usersRig) Producers(_ context.Context, _ uint64, page status.UsersPage) (status.ProducerList, error) {
	r.page = page
	return status.ProducerList{Items: []status.Producer{}}, r.err
}

func (r *usersRig) End(_ context.Context, _ uint64, end status.EndRequest) ([]string, error) {
	r.end = end
	return r.ended, r.err
}

func TestUsersArePaged(t *testing.T) {
	t.Parallel()
	r := newUsersRig(t)
	first := decoded[status.SubscriptionList](t,
		r.want(http.StatusOK, "GET", "/v1/queues/eu%2Fq/subscriptions?limit=1", ""))
	r.want(http.StatusOK, "GET", "/v1/queues/eu%2Fq/subscriptions?limit=99999&after="+first.Next, "")
	if d := cmp.Diff(status.UsersPage{From: []byte("t\xff"), Limit: status.UsersPageMax}, r.page); d != "" {
		t.Error(d)
	}
	for _, query := range []string{"limit=0", "limit=x", "after=s", "id=s"} {
		r.want(http.StatusBadRequest, "GET", "/v1/queues/eu%2Fq/producers?"+query, "")
	}
	r.want(http.StatusNotFound, "GET", "/v1/queues/other/producers", "")
	r.err = &wire.Error{Code: wire.NotLeader}
	r.want(http.StatusServiceUnavailable, "GET", "/v1/queues/eu%2Fq/producers", "")
}

func TestEndingUsersIsCheckedAndAudited(t *testing.T) {
	t.Parallel()
	r := newUsersRig(t)
	const path = "/v1/queues/eu%2Fq/producers?"
	long := "id=" + strings.Repeat("x", wire.IDMax+1)
	for _, query := range []string{"", "id=", "id=a&idle=1s", "idle=", "idle=5", "idle=-1s", long} {
		r.want(http.StatusBadRequest, "DELETE", path+query, "")
	}
	if r.end.Kind != "" {
		t.Fatalf("a bad request reached the node: %+v", r.end)
	}
	for _, c := range []struct {
		query  string
		ended  []string
		err    error
		status int
		logged string
	}{
		{"idle=1h", []string{"a", "b"}, nil, http.StatusOK, "verb=delete kind=producers name=eu/q count=2 result=done"},
		{"idle=1h", nil, nil, http.StatusOK, "count=0 result=unchanged"},
		{"id=a", nil, nil, http.StatusNotFound, "result=refused"},
		{"id=a", nil, &wire.Error{Code: wire.NeedsUpgrade}, http.StatusConflict, "result=refused code=needs_upgrade"},
		{"id=a", nil, &wire.Error{Code: wire.MutationIndeterminate}, http.StatusGatewayTimeout, "result=indeterminate"},
		{"idle=1h&dryRun=1", []string{"a"}, nil, http.StatusOK, ""},
	} {
		r.log.take()
		r.ended, r.err = c.ended, c.err
		r.want(c.status, "DELETE", path+c.query, "")
		if line := r.log.take(); !strings.Contains(line, c.logged) || c.logged == "" && line != "" {
			t.Errorf("%s logged %q, want %q", c.query, line, c.logged)
		}
	}
	if d := cmp.Diff(status.EndRequest{
		Kind: status.Producers, ID: []byte{}, Idle: time.Hour, DryRun: true,
	}, r.end); d != "" {
		t.Error(d)
	}
}
