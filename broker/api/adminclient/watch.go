package adminclient

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/internal/host/wait"
)

// The pauses of Poll double from PollFirst to PollLast.
const (
	PollFirst = 10 * time.Millisecond
	PollLast  = time.Second
)

// Poll calls ask with exponential backoff until it returns true or an error.
func Poll(ctx context.Context, ask func() (bool, error)) error {
	for pause := PollFirst; ; pause = min(2*pause, PollLast) {
		if ok, err := ask(); ok || err != nil {
			return err
		}
		if !wait.Sleep(ctx, pause) {
			return ctx.Err()
		}
	}
}

// Listed is the type of the events that report the state at the start of a watch.
const Listed status.EventType = "listed"

// Event is one change of a resource.
type Event struct {
	Type    status.EventType `json:"type"`
	Version uint64           `json:"resourceVersion"`
	Object  *Resource        `json:"object"`
	Error   *Error           `json:"error"` // why the node ended the stream; never set in an event that Watch reports
}

// watch is the state of one call of Watch.
type watch struct {
	client  *Client
	kind    control.Kind
	report  func(Event) error
	version uint64 // of the last change reported
}

// Watch reports the resources of a kind as Listed, and then each change once and in order, until ctx ends. After a lost
// connection it resumes after the last change. If that history was compacted, it calls compacted and lists again.
func (c *Client) Watch(ctx context.Context, kind control.Kind, report func(Event) error, compacted func()) error {
	w := &watch{client: c, kind: kind, report: report}
	if err := w.list(ctx); err != nil {
		return err
	}
	for pause := PollFirst; ; {
		received, err := w.follow(ctx)
		refused, isRefusal := errors.AsType[*wire.Error](err)
		switch {
		case ctx.Err() != nil:
			return nil
		case isRefusal && refused.Code == wire.WatchCompacted:
			compacted()
			err = w.list(ctx)
		case isRefusal && refused.Code != wire.Stopping:
			return err
		}
		if received {
			pause = PollFirst
		}
		if err == nil {
			continue
		}
		if !wait.Sleep(ctx, pause) {
			return nil
		}
		pause = min(2*pause, PollLast)
	}
}

func (w *watch) list(ctx context.Context) error {
	items, version, err := w.client.ListWith(ctx, w.kind, ListOptions{})
	if err != nil {
		return err
	}
	w.version = version
	for _, r := range items {
		if err := w.report(Event{Type: Listed, Version: r.Metadata.ResourceVersion, Object: r}); err != nil {
			return err
		}
	}
	return nil
}

// follow reports the changes from one connection, and whether any event arrived.
func (w *watch) follow(ctx context.Context) (received bool, _ error) {
	address, err := w.client.choose(ctx)
	if err != nil {
		return false, err
	}
	q := url.Values{"watch": {"1"}, "resourceVersion": {strconv.FormatUint(w.version, 10)}}
	request := Request{Path: Path(w.kind, ""), Query: q, endless: true}
	response, err := w.client.send(ctx, address, request)
	if err != nil {
		if DialFailed(err) {
			w.client.giveUp(address)
		}
		return false, err
	}
	defer func() { _ = response.Body.Close() }() // read only
	if response.StatusCode != http.StatusOK {
		_, err := request.read(address, response)
		return false, cmp.Or(err, io.ErrUnexpectedEOF)
	}
	return w.read(address, bufio.NewReader(response.Body))
}

// read reports the events of a log entry only once the entry is complete, because a reconnect repeats a partial one.
func (w *watch) read(address string, stream *bufio.Reader) (received bool, _ error) {
	var entry []Event
	for ; ; received = true {
		e, id, err := nextEvent(stream)
		switch {
		case err != nil:
			return received, err
		case e.Type == status.Ended && e.Error != nil:
			return true, e.Error
		case e.Type == status.Ended:
			return true, io.ErrUnexpectedEOF
		case e.Type != status.Progress:
			entry = append(entry, e)
		}
		if id == 0 {
			continue
		}
		for _, e := range entry {
			if err := e.Object.check(); err != nil {
				return true, &BadResponseError{address, err}
			}
			if err := w.report(e); err != nil {
				return true, err
			}
		}
		entry = nil
		w.version = id
	}
}

// nextEvent reads one server-sent event, and its id if it has one.
func nextEvent(r *bufio.Reader) (e Event, id uint64, err error) {
	data := ""
	for {
		line, err := r.ReadString('\n')
		if err != nil {
			return e, 0, err
		}
		name, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), ": ")
		switch name {
		case "id":
			if id, err = strconv.ParseUint(value, 10, 64); err != nil {
				return e, 0, err
			}
		case "data":
			data = value
		case "":
			if data != "" {
				err = json.Unmarshal([]byte(data), &e)
				return e, id, err
			}
		}
	}
}
