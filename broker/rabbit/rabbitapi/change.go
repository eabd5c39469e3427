package rabbitapi

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/go-json-experiment/json"

	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/internal/host/wait"
)

// bodyMax limits the body of a request about one resource, in bytes.
const bodyMax = 256 << 10

// largeBodiesMax limits the requests whose bodies may have more than bodyMax bytes and are in memory.
const largeBodiesMax = 2

// admitBody waits for the turn of a request that may have a large body. The caller must call release.
func (r *request) admitBody() (release func(), _ error) {
	if n := r.call.ContentLength; n >= 0 && n <= bodyMax {
		return func() {}, nil
	}
	ctx, cancel := context.WithTimeout(r.ctx, leaderWait)
	defer cancel()
	if !wait.Acquire(ctx, r.largeBodies) {
		return nil, unavailable("other requests with large bodies are under way; try again")
	}
	return func() { <-r.largeBodies }, nil
}

// readBytes returns the request's body, which may have at most limit bytes.
func (r *request) readBytes(limit int64) ([]byte, error) {
	if err := httpapi.CheckEncoding(r.call.Request); err != nil {
		return nil, err
	}
	body, err := io.ReadAll(io.LimitReader(r.call.Body, limit+1))
	if err != nil {
		return nil, httpapi.Bad("the body cannot be read: %v", err)
	}
	if int64(len(body)) > limit {
		return nil, httpapi.Bad("the body has more than %d bytes", limit)
	}
	return body, nil
}

// readBody reads a JSON object. As in RabbitMQ, an empty body is an empty object, and unknown fields are ignored.
func readBody[T any](r *request, into *T) error {
	body, err := r.readBytes(bodyMax)
	if err != nil {
		return err
	}
	return decode(body, into)
}

// decode is readBody for bytes. Its error shows no value, which may be a password.
func decode[T any](body []byte, into *T) error {
	if len(bytes.TrimSpace(body)) == 0 {
		return nil
	}
	err := json.Unmarshal(body, into)
	if err == nil {
		return nil
	}
	if e, ok := errors.AsType[*json.SemanticError](err); ok && e.JSONPointer != "" {
		return httpapi.Bad("the field %s has a wrong value", status.Clip(string(e.JSONPointer[1:])))
	}
	return httpapi.Bad("the body is not a JSON object in UTF-8 that has each field once")
}

// allowLongChange gives a request that changes many resources the time to answer.
func (r *request) allowLongChange() {
	const longest = 30 * time.Minute
	_ = http.NewResponseController(r.w).SetWriteDeadline(time.Now().Add(longest)) // not every writer has one
}

// done answers a change with 201 if it has created something, and else with 204. The caller's next read on this node
// shows the change.
func (r *request) done(created bool) error {
	_ = r.catchUp() // the change is made in any case
	code := http.StatusNoContent
	if created {
		code = http.StatusCreated
	}
	r.w.WriteHeader(code)
	return nil
}
