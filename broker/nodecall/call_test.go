package nodecall

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"reflect"
	"strings"
	"testing"

	"weida/broker/api/status"
	"weida/broker/wire"
	"weida/raftstore"
)

var (
	calls      Table[None]
	errRefused = &wire.Error{Code: wire.NoSuchResource, Detail: "The queue was deleted"}
)

var echo = DeclareForGroup(&calls, "echo", func(_ None, _ context.Context, uid uint64, text string) (string, error) {
	switch text {
	case "refuse":
		return "", errRefused
	case "fail":
		return "", raftstore.ErrNoGroup
	}
	return strings.Repeat(text, int(uid)), nil
})

// served returns what the asking node decodes from another node's answer.
func served(t *testing.T, call, text string) (string, error) {
	t.Helper()
	b, err := encodeRequest(call, 2, text)
	if err != nil {
		t.Fatal(err)
	}
	m := NewMembers("", nil)
	calls.Register(m, None{})
	if b, err = m.Serve(t.Context(), b); err != nil {
		return "", err
	}
	z, err := gzip.NewReader(bytes.NewReader(b))
	if err != nil {
		t.Fatal(err)
	}
	return decodeReply[string](call, z)
}

func TestCallReturnsItsAnswerOrItsRefusal(t *testing.T) {
	if got, err := served(t, echo.Name, "a"); got != "aa" || err != nil {
		t.Errorf("the answer is %q, %v", got, err)
	}
	if _, err := served(t, echo.Name, "refuse"); !reflect.DeepEqual(err, errRefused) {
		t.Errorf("the refusal is %v", err)
	}
	_, err := served(t, echo.Name, "fail")
	if no, ok := errors.AsType[*wire.Error](err); !ok || no.Code != wire.NoGroup {
		t.Errorf("the store's error is %v", err)
	}
	if _, err := served(t, "slip", "a"); err == nil || errors.As(err, new(*wire.Error)) {
		t.Errorf("a call that no node knows ends in %v", err)
	}
}

func TestReplyLeavesOutZeroFields(t *testing.T) {
	got, err := encodeReply("groups", &status.Facts{Groups: []status.Group{{ID: 7}}})
	if err != nil || string(got) != `{"facts":{"groups":[{"id":7}]}}` {
		t.Errorf("the reply is %s", got)
	}
}
