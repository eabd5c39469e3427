package admin

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"strconv"
	"time"

	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/internal/host/wait"
)

// A watch streams every change of one kind after a version, exactly once and in order. It reads from the registry's
// history, so nothing is buffered per watcher. A watcher that is slower than the history's eviction is told to list
// again.

const (
	// watchesMax limits the watches of a node, because their connections are never evicted.
	watchesMax = 64
	// watchPiece limits the changes in one write.
	watchPiece = 64
	// watchBeat is the interval of keep-alives, which let both sides detect a dead connection.
	watchBeat = 10 * time.Second
	// watchWriteTimeout limits one write.
	watchWriteTimeout = 30 * time.Second
)

// Event is the data of one server-sent event. The event's id is the resource version, and is sent only with the last
// change of an entry. A client that resumes after an id therefore misses nothing and gets nothing twice.
type Event struct {
	Type            status.EventType  `json:"type"`
	ResourceVersion uint64            `json:"resourceVersion"`
	Object          any               `json:"object,omitempty"` // the resource; nil for progress and ended
	Error           *status.ErrorBody `json:"error,omitempty"`  // of ended
}

// eventStream describes the response to a watch.
var eventStream = httpapi.Answer{Status: http.StatusOK, Body: Event{}, Kind: eventKind}

// watch streams the changes of one kind until the client leaves, the node stops, or the changes are evicted.
func (s *resourceRoutes) watch(w http.ResponseWriter, c *httpapi.Call, k *kind) error {
	at, err := s.watchFrom(c, k)
	if err != nil {
		return err
	}
	if c.Method == http.MethodHead {
		w.Header().Set("Content-Type", eventKind)
		w.WriteHeader(http.StatusOK)
		return nil
	}
	limit := int64(watchesMax)
	if !c.Caller.Who.IsAdmin() {
		limit = s.clients.watchLimit(c.Caller.Who.Key)
	}
	if s.watches.Add(1) > limit {
		s.watches.Add(-1)
		return httpapi.Refuse(http.StatusServiceUnavailable, wire.Overloaded, "%d watches are open, no more are taken", limit)
	}
	defer s.watches.Add(-1)
	out := stream{w: w, out: http.NewResponseController(w), kind: k, call: c, at: at, sent: at}
	w.Header().Set("Content-Type", eventKind)
	w.WriteHeader(http.StatusOK)
	beat := time.NewTicker(watchBeat)
	defer beat.Stop()
	if err := out.comment(); err != nil {
		return nil // the client has gone
	}
	for {
		moved := s.node.Moved() // before reading, so that no later change is missed
		more, err := out.send(s.node)
		if err != nil {
			return nil // the client has gone, or the watch has ended
		}
		if more {
			continue
		}
		select {
		case <-moved:
		case <-beat.C:
			err = out.beat()
		case <-s.node.Done():
			err = out.end(httpapi.Refuse(http.StatusServiceUnavailable, wire.Stopping, "watch again from version %d", out.sent))
		case <-c.Input.Done():
			err = out.end(httpapi.InputEnded())
		case <-c.Context().Done():
			return nil
		}
		if err != nil {
			return nil
		}
	}
}

// watchFrom returns the version after which a watch begins: the Last-Event-ID, else the query's, else the current one.
func (s *resourceRoutes) watchFrom(c *httpapi.Call, k *kind) (uint64, error) {
	for _, name := range []string{"limit", "after"} {
		if c.Given(name) {
			return 0, httpapi.Bad("parameter %s does not go with watch", name)
		}
	}
	text, ok := c.Query["resourceVersion"]
	if last := c.Header.Get("Last-Event-ID"); last != "" {
		text, ok = last, true
	}
	now := registryVersion(s.node)
	if !ok {
		return now, nil
	}
	v, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return 0, httpapi.Bad("resourceVersion is a whole number, not %q", status.Clip(text))
	}
	if now = s.caughtUp(c, v); v > now {
		// The version is from another cluster, or this node is partitioned. Waiting silently would hide that.
		return 0, httpapi.Refuse(http.StatusGone, wire.WatchCompacted,
			"version %d is not there, the last is %d; list %s again", v, now, k.Plural())
	}
	if s.node.Changes(v, 1).Gone {
		return 0, compacted(v, now, k)
	}
	return v, nil
}

// watchCatchUp is how long a watch waits for this node to reach a version that the client got from another node.
const watchCatchUp = 2 * time.Second

// caughtUp waits up to watchCatchUp for the registry to reach a version, and returns the version that it has then.
func (s *resourceRoutes) caughtUp(c *httpapi.Call, version uint64) uint64 {
	ctx, cancel := context.WithTimeout(c.Context(), watchCatchUp)
	defer cancel()
	for {
		moved := s.node.Moved()
		now := registryVersion(s.node)
		if now >= version {
			return now
		}
		if !wait.For(ctx, moved) {
			return now
		}
	}
}

func registryVersion(n Node) (version uint64) {
	n.ReadState(func(state *control.State) { version = state.Version() })
	return version
}

func compacted(v, now uint64, k *kind) *httpapi.Refusal {
	return httpapi.Refuse(http.StatusGone, wire.WatchCompacted,
		"version %d was asked for and the last is %d; list %s again", v, now, k.Plural())
}

// stream writes the events of one watch.
type stream struct {
	w    http.ResponseWriter
	out  *http.ResponseController
	kind *kind
	call *httpapi.Call
	at   uint64 // all changes up to this version were read
	sent uint64 // the last id
	open bool   // an event was written after the last id
	b    bytes.Buffer
}

// send writes the changes after s.at, and reports whether there may be more. An error ends the watch.
func (s *stream) send(n Node) (more bool, err error) {
	piece := n.Changes(s.at, watchPiece)
	if piece.Gone {
		return false, s.end(compacted(s.at, registryVersion(n), s.kind))
	}
	who, err := s.call.Principal()
	if err != nil {
		s.call.Incomplete = true // the watch may learn of a revocation before serveWhileAllowed does
		return false, err
	}
	list := piece.List
	for i, c := range list {
		last := i == len(list)-1 || list[i+1].Version != c.Version
		if c.Kind == s.kind.Kind && maySee(who, c) {
			s.put(Event{Type: c.Type, ResourceVersion: c.Version, Object: redacted(who, c.Object)}, last)
		} else if last && s.open {
			s.put(Event{Type: status.Progress, ResourceVersion: c.Version}, true)
		}
	}
	more, s.at = piece.UpTo > s.at, piece.UpTo
	return more, s.flush()
}

// put buffers an event. last marks the last change of an entry, which carries the id.
func (s *stream) put(e Event, last bool) {
	s.open = !last
	if last {
		s.sent = e.ResourceVersion
		s.b.WriteString("id: " + strconv.FormatUint(e.ResourceVersion, 10) + "\n")
	}
	s.b.WriteString("event: " + string(e.Type) + "\ndata: ")
	s.b.Write(bytes.TrimSpace(httpapi.Encode(e)))
	s.b.WriteString("\n\n")
}

// beat sends a progress event, or a keep-alive comment if the version has not advanced.
func (s *stream) beat() error {
	if s.at == s.sent {
		return s.comment()
	}
	s.put(Event{Type: status.Progress, ResourceVersion: s.at}, true)
	return s.flush()
}

func (s *stream) comment() error {
	s.b.WriteString(": weida\n\n")
	return s.flush()
}

var errEnded = errors.New("the watch has ended")

// end sends the reason why the watch ends.
func (s *stream) end(why *httpapi.Refusal) error {
	body := why.Body()
	s.put(Event{Type: status.Ended, ResourceVersion: s.at, Error: &body.ErrorBody}, false)
	return errors.Join(errEnded, s.flush())
}

// flush sends the buffered events, waiting up to watchWriteTimeout for a slow client.
func (s *stream) flush() error {
	if s.b.Len() == 0 {
		return nil
	}
	if err := s.out.SetWriteDeadline(time.Now().Add(watchWriteTimeout)); err != nil && !errors.Is(err,
		http.ErrNotSupported) {
		return err
	}
	_, err := s.w.Write(s.b.Bytes())
	s.b.Reset()
	if err == nil {
		err = s.out.Flush()
	}
	return err
}
