package admin

import (
	"fmt"
	"net/http"
	"strings"

	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/wire"
)

// reasonMax limits the reason for closing a connection, so that it fits into AMQP's reply text.
const reasonMax = 190

func (s *queueRoutes) closeConnectionRoute() httpapi.Route {
	return httpapi.JSON(s.closeConnection, httpapi.Route{
		Method: "POST", Path: "/v1/amqp/connections/close",
		Summary: "close an AMQP connection; its messages return at once, and use no attempt",
		Params:  []httpapi.Param{paramDryRun, paramYes}, Body: status.CloseConnectionRequest{},
	})
}

func (s *queueRoutes) closeConnection(c *httpapi.Call) (a status.CloseResponse, err error) {
	c.Note("verb", "close")
	c.Note("kind", "connection")
	r, dry, err := readLever[status.CloseConnectionRequest](c)
	if err != nil {
		return a, err
	}
	if c.Note("name", r.Name); r.Name == "" || len(r.Reason) > reasonMax {
		return a, httpapi.Bad("name must not be empty, and reason has at most %d bytes", reasonMax)
	}
	if err := s.changes.begin(c); err != nil {
		return a, err
	}
	defer s.changes.end(c)
	connection, err := s.findConnection(c, r.Name)
	if err != nil {
		return a, err
	}
	if r.From != "" && r.From != connection.From {
		return a, httpapi.Refuse(http.StatusNotFound, wire.NoSuchResource,
			"the connection from %s has ended, and another one has its name", status.Clip(r.From))
	}
	return s.closeWithConsent(c, dry, control.DeliveryPolicy{}, func(dry bool) (status.CloseResponse, error) {
		ctx, cancel := s.changes.withTimeout(c)
		defer cancel()
		a, err := s.node.CloseConnection(ctx, connection, r.Reason, dry)
		if err != nil {
			return a, refusedByLeader(err)
		}
		return a, nil
	})
}

// findConnection returns the only connection with a name.
func (s *queueRoutes) findConnection(c *httpapi.Call, name string) (status.AMQPConnection, error) {
	var found []status.AMQPConnection
	var missing *status.AMQPNode
	q := status.AMQPQuery{Named: name, Limit: status.AMQPPageMax, SeesAll: true}
	for _, a := range s.node.AMQP(c.Context(), q) {
		for _, x := range a.Connections {
			if x.Ref() == name {
				return x, nil
			} else if x.IsNamed(name) {
				found = append(found, x)
			}
		}
		if a.Why != "" {
			missing = &a.AMQPNode
		}
	}
	switch {
	case len(found) == 1:
		return found[0], nil
	case len(found) == 0 && missing != nil:
		return status.AMQPConnection{}, httpapi.Refuse(http.StatusServiceUnavailable, wire.NotCommitted,
			"no node that answers has the connection %q, and node %s does not answer", status.Clip(name), missing.Node)
	case len(found) == 0:
		return status.AMQPConnection{}, httpapi.Refuse(http.StatusNotFound, wire.NoSuchResource,
			"there is no connection %q; `weida get connections` lists them, and NODE/ID names one", status.Clip(name))
	}
	var refs []string
	for _, x := range found[:min(len(found), status.CandidatesMax)] {
		refs = append(refs, fmt.Sprintf("%s from %s", x.Ref(), x.From))
	}
	return status.AMQPConnection{}, httpapi.Bad("%d connections are named %q; give one as NODE/ID, such as %s",
		len(found), status.Clip(name), strings.Join(refs, ", "))
}
