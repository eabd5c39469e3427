package httpmsg

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/go-json-experiment/json/jsontext"

	"weida/broker/admin/httpapi"
	"weida/broker/wire"
)

// bodyPace is how many bytes of a body must arrive in each Server.StallTime. The node passes a large body on in pieces
// of twice that size, and the queue's leader waits only 30 s for each.
const bodyPace = 128 << 10

// DefaultStallTime is the usual value of Server.StallTime.
const DefaultStallTime = 10 * time.Second

// pacedBody is the body of a message request. It may take any time, but must keep its pace. It implements
// gateway.Upload.
type pacedBody struct {
	c     *httpapi.Call
	conn  *http.ResponseController
	stall time.Duration

	mu      sync.Mutex
	read    int64            // guarded by mu; bytes so far
	due     int64            // guarded by mu; the value of read that ends the current period
	ended   bool             // guarded by mu; the deadline must not be touched any more
	whole   bool             // guarded by mu
	failure *httpapi.Refusal // guarded by mu; why the body is incomplete, unless Interrupt is the reason
}

func newPacedBody(w http.ResponseWriter, c *httpapi.Call, stall time.Duration) *pacedBody {
	empty := c.ContentLength == 0
	return &pacedBody{c: c, conn: http.NewResponseController(w), stall: stall, ended: empty, whole: empty}
}

var errInterrupted = errors.New("the body is no longer wanted")

// Read implements io.Reader. The server watches for a client that leaves once the body has ended. A read deadline would
// end that watch and cancel the request, so none is set from then on.
func (b *pacedBody) Read(p []byte) (int, error) {
	if err := b.beforeRead(); err != nil {
		return 0, err
	}
	n, err := b.c.Body.Read(p)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.read += int64(n)
	switch {
	case err == nil:
	case errors.Is(err, io.EOF):
		b.ended, b.whole = true, true
	case !b.ended:
		b.ended, b.failure = true, b.explainLocked(err)
	}
	return n, err
}

func (b *pacedBody) beforeRead() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case b.whole:
		return io.EOF
	case b.ended:
		return errInterrupted
	case b.read >= b.due:
		b.due = b.read + bodyPace
		_ = b.conn.SetReadDeadline(time.Now().Add(b.stall)) // after an error the read fails too, or needs no deadline
	}
	return nil
}

// restartPace begins a new period with the next read, because the node has kept the client waiting.
func (b *pacedBody) restartPace() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.due = b.read
}

func (b *pacedBody) explainLocked(err error) *httpapi.Refusal {
	if no, revoked := errors.AsType[*httpapi.Refusal](err); revoked {
		return no
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return httpapi.Refuse(http.StatusRequestTimeout, wire.SlowRequest,
			"after %d bytes the body had not ended, nor brought "+
				"%d KiB within %v", b.read, bodyPace>>10, b.stall)
	}
	return httpapi.Refuse(http.StatusBadRequest, wire.BodyBroken, "the body ended after %d bytes: %v", b.read, err)
}

// Length implements gateway.Upload.
func (b *pacedBody) Length() int64 { return b.c.ContentLength }

// Begun implements gateway.Upload.
func (b *pacedBody) Begun() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.due > 0
}

// Interrupt implements gateway.Upload.
func (b *pacedBody) Interrupt() { b.end(nil) }

// stop interrupts the body because the node stops.
func (b *pacedBody) stop() { b.end(refusedWith(&wire.Error{Code: wire.Stopping})) }

func (b *pacedBody) end(why *httpapi.Refusal) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.ended {
		b.ended, b.failure, b.c.Interrupted = true, why, true
		_ = b.conn.SetReadDeadline(time.Now()) // after an error no read is blocked
	}
}

// finish is called when the request is served. Later calls of Interrupt do nothing.
func (b *pacedBody) finish() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.ended, b.c.BodyRead = true, b.whole
}

// refusal returns why the body did not arrive, or nil.
func (b *pacedBody) refusal() *httpapi.Refusal {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.failure
}

// readAll reads a body of at most limit bytes into memory. It returns tooLarge for a longer one. Memory is taken as the
// bytes arrive, so a length that is only announced takes little.
func (x *call) readAll(limit int, tooLarge func() error) ([]byte, error) {
	most := limit + 1 // the read that finds the end needs a free byte
	if x.ContentLength > int64(limit) {
		return nil, tooLarge()
	} else if x.ContentLength >= 0 {
		most = int(x.ContentLength) + 1
	}
	const free = wire.InlineMax + 1 // of the caller's limit; the limit of requests bounds these
	if err := x.takeIncoming(bodyCopies * int64(min(most, free))); err != nil {
		return nil, err
	}
	b := make([]byte, 0, min(most, free))
	for {
		n, err := x.body.Read(b[len(b):cap(b)])
		switch b = b[:len(b)+n]; {
		case len(b) > limit:
			return nil, tooLarge()
		case errors.Is(err, io.EOF):
			return b, nil
		case err != nil:
			return nil, x.body.refusal() // only stop interrupts this body, and it gives a reason
		case len(b) == cap(b):
			size := min(2*cap(b), most)
			if err := x.share.reserve(size - cap(b)); err != nil {
				return nil, err
			}
			if err := x.takeIncoming(bodyCopies * max(int64(size), x.ContentLength+1)); err != nil {
				return nil, err
			}
			b = append(make([]byte, 0, size), b...)
		}
	}
}

// jsonBodyMax limits the body of a batch or a settle, in bytes.
const jsonBodyMax = 8 << 20

// jsonTokensMax is more than a valid batch has. It bounds the memory that a body's values take beyond their text.
const jsonTokensMax = (batchMax + 1) * (2*wire.HeaderCountMax + 32)

// readJSON reads the body into the struct that into points to, as strictly as a resource.
func (x *call) readJSON(into any, example string) error {
	body, err := x.readAll(jsonBodyMax, func() error {
		return httpapi.Refuse(http.StatusRequestEntityTooLarge, wire.TooLarge, "the JSON body has more than %d bytes; split "+
			"it into several requests, and publish a large message by itself", jsonBodyMax)
	})
	switch {
	case err != nil:
		return err
	case len(bytes.TrimSpace(body)) == 0:
		return httpapi.Bad("the body is empty; send %s", example)
	case hasMoreTokens(body, jsonTokensMax):
		return httpapi.Bad("the body has too many values; send at most %d items", batchMax)
	}
	no, refused := errors.AsType[*httpapi.Refusal](httpapi.Unmarshal(body, into))
	if !refused {
		return nil
	}
	no.Code = wire.BadRequest
	if no.Field == "" {
		no.Detail = strings.TrimSuffix(no.Detail, "; send one resource a request") + "; send " + example
	}
	return no
}

// hasMoreTokens reports whether a JSON text begins with more than limit tokens.
func hasMoreTokens(text []byte, limit int) bool {
	if len(text) <= limit {
		return false
	}
	dec := jsontext.NewDecoder(bytes.NewBuffer(text), jsontext.AllowDuplicateNames(true))
	for range limit + 1 {
		if _, err := dec.ReadToken(); err != nil {
			return false
		}
	}
	return true
}
