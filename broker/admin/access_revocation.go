package admin

import (
	"context"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/access"
	"weida/broker/admin/httpapi"
	"weida/broker/admin/httpmsg"
	"weida/internal/host/wait"
)

// revocationGrace is how long a change may take to answer once its caller has lost the permission. An admin that
// rotates or revokes its own key must still learn the result.
const revocationGrace = 5 * time.Second

// watchDelay is how long a change runs before a goroutine watches its permission. Most publishes have ended by then.
const watchDelay = 250 * time.Millisecond

// serveWhileAllowed serves a request for as long as its caller has the route's permission. After that, the request's
// body cannot be read, its context ends, and its response is cut off.
func serveWhileAllowed(rt *httpapi.Route, w *response, c *httpapi.Call) error {
	allowed := func() error { return c.May(rt.Needs, c.Name) }
	ctx, cancel := c.Context(), c.Cancel
	body := &checkedBody{ReadCloser: c.Body, allowed: allowed}
	c.Body = body
	delay, grace := watchDelay, revocationGrace
	if httpapi.Reads(c.Request) || rt.Path == httpmsg.Path+"/receive" {
		delay, grace, w.allowed = 0, 0, allowed
	}
	var expired atomic.Bool
	var watching sync.WaitGroup
	watching.Add(1)
	watch := time.AfterFunc(delay, func() {
		defer watching.Done()
		if !awaitRevocation(ctx, c, rt.Needs, grace) {
			return
		}
		expired.Store(true)
		cancel()
		// End a read or write that is blocked. An error means that the connection is closed or has no deadlines.
		conn := http.NewResponseController(w)
		_ = conn.SetReadDeadline(time.Now())
		if grace > 0 || w.writing.Load() {
			_ = conn.SetWriteDeadline(time.Now())
		}
	})
	err := rt.Serve(w, c)
	cancel()
	if !watch.Stop() {
		watching.Wait()
	}
	w.allowed = nil
	if grace == 0 && w.status == 0 && (w.cut || expired.Load()) { // a read that has sent nothing can still be refused
		if no := allowed(); no != nil {
			w.cut, c.Incomplete = false, false
			w.Header().Set("Connection", "close") // the read deadline has passed
			return no
		}
	}
	w.cut = w.cut || expired.Load()
	if body.refused.Load() && err != nil {
		if no := allowed(); no != nil {
			return no
		}
	}
	return err
}

// awaitRevocation returns true once the caller has lost a permission and the grace time has passed, and false if ctx
// ends first.
func awaitRevocation(ctx context.Context, c *httpapi.Call, n httpapi.Need, grace time.Duration) bool {
	allowed, lose := context.WithCancel(ctx)
	defer lose()
	check := func(who access.Principal) error { return n.Check(who, c.Name) }
	defer access.Watch(c.Caller, check, func(error) { lose() })()
	<-allowed.Done()
	return wait.Sleep(ctx, grace) && ctx.Err() == nil
}

// checkedBody is a request's body that withholds the bytes that arrive after a revocation.
type checkedBody struct {
	io.ReadCloser
	allowed func() error
	refused atomic.Bool
}

// Read implements io.Reader.
func (b *checkedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if no := b.allowed(); no != nil {
		b.refused.Store(true)
		return 0, no
	}
	return n, err
}

// response records the status of a response, and cuts the response off when its caller may no longer read it.
type response struct {
	http.ResponseWriter
	status  int          // 0 until the header is written
	allowed func() error // checked before each write; nil allows all
	writing atomic.Bool  // Write has been called
	cut     bool         // the response is incomplete, so its connection must be aborted
}

// WriteHeader implements http.ResponseWriter.
func (w *response) WriteHeader(status int) {
	if w.status == 0 {
		w.status = status
	}
	w.ResponseWriter.WriteHeader(status)
}

// Write implements http.ResponseWriter.
func (w *response) Write(p []byte) (int, error) {
	w.writing.Store(true)
	if w.allowed != nil {
		if err := w.allowed(); err != nil {
			w.cut = true
			return 0, err
		}
	}
	if w.status == 0 {
		w.status = http.StatusOK
	}
	return w.ResponseWriter.Write(p)
}

// Unwrap gives http.ResponseController the connection.
func (w *response) Unwrap() http.ResponseWriter { return w.ResponseWriter }
