package connector

import (
	"context"
	"fmt"
	"slices"
	"time"

	"weida/broker/connector/driver"
)

// A stream that is created again uses the same positions for other messages. A source notices that by the stream's id,
// or by reading its last stored messages again, which the queue compares with its own.

// identifiedSource is a driver.Source whose partition keeps its name when its stream is created again.
type identifiedSource interface {
	// Origin returns the stream's name and its ids, if the broker has any. continues has the ids of the streams whose
	// messages this one has up to position, which is where the source goes on. position is 0 if the source has stored
	// nothing, or if its spec says where to go on.
	Origin() (name string, ids, continues []string, position uint64)
}

// checkOrigin stops a source whose position is of another stream. Otherwise it adds the markers of the stream.
func (s *importer) checkOrigin(ctx context.Context, from driver.Source) error {
	source, ok := from.(identifiedSource)
	if !ok {
		return nil
	}
	name, ids, continues, position := source.Origin()
	if len(ids) == 0 {
		return nil
	}
	if this := s.c.markerID(name, ids[0]); position > 0 && !s.c.used[this] {
		registered, err := s.registered(ctx, this)
		if err != nil {
			return err
		}
		hasRead := func(id string) bool {
			marker := s.c.markerID(name, id)
			return s.c.used[marker] || slices.Contains(registered, marker)
		}
		if hasRead(anyTopic) && !slices.ContainsFunc(continues, hasRead) {
			return &stopError{string(driver.PositionLost), fmt.Sprintf("the %s was created again, and nothing was moved from "+
				"it; to read all of it, delete the connector and create it again; if it still has the messages that were "+
				`moved, set policy.startAt to "%d"`, name, position)}
		}
	}
	queue, err := s.markerQueue(ctx)
	if queue == "" {
		return err
	}
	for _, id := range slices.Concat(ids, []string{anyTopic}) {
		s.markers = append(s.markers, &partition{id: s.c.markerID(name, id), queue: queue})
	}
	return nil
}

// awaitComparison holds back the first new message of a partition until the queue has answered the repeats before it.
// If one of those differs from the stored message, the round ends and nothing new is stored.
func (s *importer) awaitComparison(ctx context.Context, quiet *time.Ticker, p *partition, m *imported) error {
	if p == s.plain || p.compared || m.Position < p.before {
		return nil
	}
	p.compared = true
	return s.await(ctx, quiet, func() bool {
		return !slices.ContainsFunc(p.unsettled, func(x *imported) bool { return x.seq < p.before && x.outcome == undecided })
	})
}
