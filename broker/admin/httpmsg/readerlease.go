package httpmsg

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"net/http"
	"unicode/utf8"

	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/broker/session/gateway"
	"weida/broker/wire"
)

// LeaseRequest takes, renews or releases a lease on a reader's name.
type LeaseRequest struct {
	Lease   string `json:"lease"`            // a random text that identifies the reader
	Cursor  string `json:"cursor,omitempty"` // where a new name begins; a release has none
	Release bool   `json:"release,omitempty"`
}

func (s *Server) leaseReader(x *call) error {
	var r LeaseRequest
	if err := x.readJSON(&r, `one document such as {"lease": "5f0c9a7e41d2", "cursor": "c12-120-3"}`); err != nil {
		return err
	}
	start, err := wire.ParseCursor(r.Cursor)
	switch {
	case r.Release && r.Cursor != "":
		return badField("cursor", "a release stores no position; send a PUT first")
	case !r.Release && err != nil:
		return badField("cursor", "%v", err)
	}
	lease, err := s.askLease(x, r.Lease, status.ReaderLeaseCall{Start: start, Release: r.Release})
	if err != nil {
		return err
	}
	return x.answer(http.StatusOK, httpapi.Encode(lease), nil)
}

// askLease completes a call with the reader and the client of a request, and makes it.
func (s *Server) askLease(x *call, id string, ask status.ReaderLeaseCall) (lease status.ReaderLease, _ error) {
	if id == "" || len(id) > wire.IDMax {
		return lease, badField("lease", "give a random text of 1 to %d bytes", wire.IDMax)
	}
	if len(x.Reader) > wire.IDMax || !utf8.ValidString(x.Reader) {
		return lease, httpapi.Refuse(http.StatusBadRequest, wire.OutOfRange,
			"a reader's name is UTF-8 of at most %d bytes", wire.IDMax)
	}
	uid, err := s.QueueUID(x.Call)
	if err != nil {
		return lease, refusedWith(&wire.Error{Code: wire.UnknownQueue})
	}
	ask.Name, ask.Identity, ask.From = x.Reader, x.Caller.Who.Owner, x.RemoteAddr
	sum := sha256.Sum256(append(ask.Identity[:], id...))
	ask.Token = binary.BigEndian.Uint64(sum[:])
	ctx, cancel := context.WithTimeout(x.Context(), gateway.RetryTime)
	defer cancel()
	defer x.gateway.OnStop(cancel)()
	lease, err = s.Node.LeaseReader(ctx, uid, ask)
	switch failure, coded := errors.AsType[*wire.Error](err); {
	case !coded:
		return lease, err
	case failure.Code == wire.Unsubscribed:
		return lease, httpapi.Refuse(http.StatusConflict, failure.Code, "%s", failure.Detail)
	default:
		return lease, refusedChange(failure)
	}
}
