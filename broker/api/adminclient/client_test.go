package adminclient_test

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"weida/broker/api/adminclient"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/wire"
)

// The next address is tried only after a failed dial. A request that was sent is never repeated elsewhere.
func TestNextAddress(t *testing.T) {
	gone := httptest.NewServer(nil)
	gone.Close()
	var asked atomic.Int64
	cut := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		asked.Add(1)
		panic(http.ErrAbortHandler)
	}))
	defer cut.Close()
	_, err := adminclient.New(gone.URL, cut.URL, gone.URL).ApplyQueue(t.Context(), "a", control.QueueSpec{})
	if !adminclient.HasCode(err, wire.MutationIndeterminate) || asked.Load() != 1 {
		t.Errorf("asked %d times, %v", asked.Load(), err)
	}
	fine := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write([]byte("{}")) // the test asked
	}))
	defer fine.Close()
	c := adminclient.New(gone.URL, fine.URL)
	for range 2 {
		if _, err := c.Version(t.Context()); err != nil || c.Address() != fine.URL {
			t.Errorf("%s, %v", c.Address(), err)
		}
	}
	_, err = adminclient.New(gone.URL, gone.URL).ApplyQueue(t.Context(), "a", control.QueueSpec{})
	if _, unreachable := errors.AsType[*endpoint.UnreachableError](err); !unreachable {
		t.Errorf("nothing listens anywhere: %v", err)
	}
}
