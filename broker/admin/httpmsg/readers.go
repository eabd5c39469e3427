package httpmsg

import (
	"net/http"

	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/broker/wire"
)

// ReaderList has all named readers of a queue, in order of name.
type ReaderList struct {
	Items []status.Reader `json:"items"`
}

// PositionRequest stores a cursor under a name.
type PositionRequest struct {
	Cursor   string  `json:"cursor"`
	Expected *string `json:"expected,omitempty"` // the stored cursor, or "none" for a new name
	Lease    string  `json:"lease,omitempty"`    // as in LeaseRequest
}

// StoredPosition is the answer to a PositionRequest.
type StoredPosition struct {
	Name   string `json:"name"`
	Cursor string `json:"cursor"`
}

func (s *Server) readerRoutes() []httpapi.Route {
	const one, needs = readersPath + httpapi.ReaderSegment, httpapi.QueueConsumer
	return []httpapi.Route{
		{
			Method: "GET", Path: readersPath, Needs: httpapi.ReadersViewer, Serve: s.admit(briefRequest, s.listReaders),
			Summary: "list the named readers", Answers: httpapi.OK(ReaderList{}),
		},
		{
			Method: "GET", Path: one, Needs: httpapi.ReadersViewer, Serve: s.admit(briefRequest, s.getReader),
			Summary: "get the position of a named reader", Answers: httpapi.OK(status.Reader{}),
		},
		{
			Method: "PUT", Path: one, Needs: needs, Serve: s.admit(briefRequest, s.putReader),
			Summary: "store a position; with expected, only in place of that cursor, or of none",
			Body:    PositionRequest{}, Answers: httpapi.OK(StoredPosition{}),
		},
		{
			Method: "POST", Path: one, Needs: needs, Serve: s.admit(briefRequest, s.leaseReader),
			Summary: "take, renew or release a lease on a reader's name",
			Body:    LeaseRequest{}, Answers: httpapi.OK(status.ReaderLease{}),
		},
		{
			Method: "DELETE", Path: one, Needs: needs, Serve: s.admit(briefRequest, s.deleteReader),
			Summary: "delete a named reader", Answers: httpapi.OK(status.Reader{}),
		},
	}
}

// readers returns the reader that the path names, or else all.
func (s *Server) readers(x *call) ([]status.Reader, error) {
	if err := x.readNothing(); err != nil {
		return nil, err
	}
	h, failure := x.gateway.History(x.Context(), x.Caller.Who.Key, x.Name, x.Reader)
	switch {
	case failure != nil:
		return nil, refusedWith(failure)
	case x.Reader != "" && len(h.Readers) == 0:
		return nil, httpapi.Refuse(http.StatusNotFound, wire.NoSuchResource, "the queue has no reader %q", x.Reader)
	}
	list := status.ReadersOf(h.Readers, h.First, h.End)
	// Without the details, the list lacks only ages and holders.
	if details, err := s.Node.Readers(x.Context(), h.UID, httpapi.ReadersQueryOf(x.Call)); err == nil {
		details.Complete(list)
	}
	return list, nil
}

func (s *Server) listReaders(x *call) error {
	list, err := s.readers(x)
	if err != nil {
		return err
	}
	return x.answer(http.StatusOK, httpapi.Encode(ReaderList{list}), nil)
}

func (s *Server) getReader(x *call) error {
	list, err := s.readers(x)
	if err != nil {
		return err
	}
	return x.answer(http.StatusOK, httpapi.Encode(list[0]), nil)
}

func (s *Server) deleteReader(x *call) error {
	list, err := s.readers(x)
	if err != nil {
		return err
	}
	return x.changeReader(wire.ChangeReader{Action: wire.ReaderDelete}, httpapi.Encode(list[0]))
}

func (s *Server) putReader(x *call) error {
	var r PositionRequest
	if err := x.readJSON(&r, `one document such as {"cursor": "c12-120-3", "expected": "c12-100-3"}`); err != nil {
		return err
	}
	cursor, err := wire.ParseCursor(r.Cursor)
	if err != nil {
		return badField("cursor", "%v", err)
	}
	change := wire.ChangeReader{Action: wire.ReaderSet, Cursor: cursor}
	if r.Expected != nil && *r.Expected == "none" {
		change.Action = wire.ReaderCreate
	} else if r.Expected != nil {
		expected, err := wire.ParseCursor(*r.Expected)
		if err != nil {
			return badField("expected", `%v, or "none" for a new name`, err)
		}
		if expected.UID != cursor.UID {
			return badField("expected", "the two cursors are of different queues")
		}
		change.Action, change.Condition = wire.ReaderReplace, expected.Offset
	}
	answer := httpapi.Encode(StoredPosition{x.Reader, r.Cursor})
	if r.Lease != "" {
		lease, err := s.askLease(x, r.Lease, status.ReaderLeaseCall{Store: &change})
		if err != nil {
			return err
		}
		if lease.Held {
			return x.answer(http.StatusOK, answer, nil)
		}
	}
	return x.changeReader(change, answer)
}

func (x *call) changeReader(change wire.ChangeReader, answer []byte) error {
	change.Queue, change.Name = x.Name, x.Reader
	if failure := x.gateway.ChangeReader(x.withOrigin(x.Context()), x.Caller.Who.Key, change); failure != nil {
		return refusedChange(failure)
	}
	return x.answer(http.StatusOK, answer, nil)
}

// refusedChange converts the error of a change of a named reader.
func refusedChange(failure *wire.Error) *httpapi.Refusal {
	if statusOf(failure.Code) == http.StatusServiceUnavailable {
		return httpapi.Refuse(http.StatusGatewayTimeout, wire.MutationIndeterminate,
			"the queue's leader has not confirmed the change (%v); it is safe to send it again", failure.Code)
	}
	return refusedWith(failure)
}
