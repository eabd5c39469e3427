package httpmsg

import (
	"context"
	"net/http"
	"strconv"
	"strings"
	"time"

	"weida/broker/access/clientlimit"
	"weida/broker/admin/httpapi"
	"weida/broker/endpoint/transport"
	"weida/broker/session/gateway"
	"weida/broker/wire"
	"weida/internal/host/memory"
)

// call is one request of a message route.
type call struct {
	*httpapi.Call
	w       http.ResponseWriter
	gateway *gateway.Gateway
	to      gateway.Destination // of the path
	body    *pacedBody
	share   *share               // of the limits
	limits  *clientlimit.Account // see asConnection
	stall   time.Duration

	incoming, outgoing *memory.Holder // what the request has of the node's memory budget
}

// admit returns a route's function, which admits a request and then calls serve. The request leaves the limits and
// timeouts of the admin API for those of messages.
func (s *Server) admit(class requestClass, serve func(*call) error) func(http.ResponseWriter, *httpapi.Call) error {
	return func(w http.ResponseWriter, c *httpapi.Call) error {
		if err := s.CheckServes(c); err != nil {
			return err
		}
		share, err := s.limits.begin(c.Caller.Who.Owner, class)
		if err != nil {
			return err
		}
		defer share.end()
		leave, stopping := s.Gateway.Enter()
		if stopping != nil {
			return refusedWith(stopping)
		}
		defer leave()
		s.Admitted(c.Context())
		x := &call{Call: c, w: w, gateway: s.Gateway, share: share, stall: s.StallTime}
		x.to = gateway.Destination{Name: c.Name, Exchange: strings.HasPrefix(c.URL.EscapedPath(), exchangePrefix)}
		x.incoming, x.outgoing = s.Gateway.Memory().Incoming.NewHolder(), s.Gateway.Memory().Outgoing.NewHolder()
		defer x.releaseMemory()
		defer x.allowWrite() // for a refusal
		if err := x.gateway.CheckVersion(c.Context()); err != nil {
			return refusedWith(err)
		}
		if len(c.Name) > wire.QueueMax {
			code := wire.UnknownQueue
			if x.to.Exchange {
				code = wire.UnknownExchange
			}
			return httpapi.Refuse(http.StatusNotFound, code, "the name exceeds %d bytes", wire.QueueMax)
		}
		if err := httpapi.CheckEncoding(c.Request); err != nil {
			return err
		}
		x.body = newPacedBody(w, c, x.stall)
		defer x.body.finish()
		defer x.gateway.OnStop(x.body.stop)()
		return serve(x)
	}
}

// withOrigin adds the caller's address to a context. Its port tells the workers of one host apart.
func (x *call) withOrigin(ctx context.Context) context.Context {
	return transport.WithOrigin(ctx, x.RemoteAddr)
}

// writeStalls is how many stall times one write of a response may take. A socket reports progress in large steps.
const writeStalls = 3

// allowWrite gives the client a new period in which to read the response.
func (x *call) allowWrite() {
	// An error means that the connection is closed or has no deadlines.
	_ = http.NewResponseController(x.w).SetWriteDeadline(time.Now().Add(writeStalls * x.stall))
}

// answer sends a JSON response. failure is nil for a success; otherwise the response counts as a refusal.
func (x *call) answer(status int, body []byte, failure *wire.Error) error {
	if failure != nil {
		return &httpapi.Refusal{Status: status, Code: failure.Code, Detail: failure.Detail, Answer: body}
	}
	x.allowWrite()
	x.w.Header().Set("Content-Length", strconv.Itoa(len(body))) // a long response is otherwise sent in chunks
	httpapi.Write(x.w, status, "application/json", body)
	return nil
}
