package adminclient_test

import (
	"errors"
	"net"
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
	var asked atomic.Int64
	cut := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		asked.Add(1)
		panic(http.ErrAbortHandler)
	}))
	defer cut.Close()
	held, err := net.Dial("tcp", cut.Listener.Addr().String()) // nothing can listen on the port of a connection
	if err != nil {
		t.Fatal(err)
	}
	defer held.Close()
	gone := "http://" + held.LocalAddr().String()
	_, err = adminclient.New(gone, cut.URL, gone).ApplyQueue(t.Context(), "a", control.QueueSpec{})
	if !adminclient.HasCode(err, wire.MutationIndeterminate) || asked.Load() != 1 {
		t.Errorf("asked %d times, %v", asked.Load(), err)
	}
	fine := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write([]byte("{}")) // the test asked
	}))
	defer fine.Close()
	c := adminclient.New(gone, fine.URL)
	for range 2 {
		if _, err := c.Version(t.Context()); err != nil || c.Address() != fine.URL {
			t.Errorf("%s, %v", c.Address(), err)
		}
	}
	_, err = adminclient.New(gone, gone).ApplyQueue(t.Context(), "a", control.QueueSpec{})
	if _, unreachable := errors.AsType[*endpoint.UnreachableError](err); !unreachable {
		t.Errorf("nothing listens anywhere: %v", err)
	}
}
