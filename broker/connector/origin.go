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
	// messages this one has up to position, which is where the source goes on. position is 0 if the source begins at
	// the stream's start. placed says that the position is the spec's startAt.
	Origin() (name string, ids, continues []string, position uint64, placed bool)
}

// checkOrigin stops a source whose position is of another stream. Otherwise it adds the markers of the stream.
// A startAt counts for the first stream that the source finds with it, so it has a marker too.
func (s *importer) checkOrigin(ctx context.Context, from driver.Source) error {
	source, ok := from.(identifiedSource)
	if !ok {
		return nil
	}
	name, ids, continues, position, placed := source.Origin()
	if len(ids) == 0 {
		return nil
	}
	start := fmt.Sprintf("startAt %d", position)
	this := s.c.markerID(name, ids[0])
	if position > 0 && !s.c.used[this] {
		registered, err := s.registered(ctx, this)
		if err != nil {
			return err
		}
		hasRead := func(id string) bool {
			marker := s.c.markerID(name, id)
			return s.c.used[marker] || slices.Contains(registered, marker)
		}
		isOther := !slices.ContainsFunc(continues, hasRead)
		switch {
		case isOther && hasRead(start):
			return createdAgain(name,
				fmt.Sprintf(`do that with policy.startAt "%d", and otherwise with "begin"`, position))
		case isOther && !placed && hasRead(anyTopic):
			return createdAgain(name, fmt.Sprintf(`set policy.startAt to "%d"`, position))
		}
	}
	queue, err := s.markerQueue(ctx)
	if queue == "" {
		return err
	}
	ids = slices.Concat(ids, []string{anyTopic})
	if placed && position > 0 {
		ids = append(ids, start)
	}
	for _, id := range ids {
		s.markers = append(s.markers, &partition{id: s.c.markerID(name, id), queue: queue})
	}
	return nil
}

// createdAgain is the error for another stream of the same name. goOn says how to keep the position.
func createdAgain(name, goOn string) error {
	return &stopError{string(driver.PositionLost), fmt.Sprintf("the %s was created again, and nothing was moved from "+
		"it; to read all of it, delete the connector and create it again; if it still has the messages that were "+
		"moved, %s", name, goOn)}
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
