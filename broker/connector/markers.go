package connector

import (
	"context"
	"slices"

	"weida/broker/connector/driver"
)

// A marker is a producer that publishes nothing. Its registration in the queue records that a source has read a topic
// or stream, which outlasts the topic and the node. Its id has the form of a partition's, so it is removed with the
// connector. Queues store these ids, so they may not change between releases.
//
// A Kafka or JetStream source has one marker for the name, and one for the id. They tell any node that startAt no
// longer applies, and whether the topic was created again. A third keeps that report. A source without markers and
// without a position takes its start for the first.
func (c *remote) markerID(name, id string) string {
	return c.producerID("marker\x00" + name + "\x00" + id)
}

// The ids in the markers that stand for no single topic.
const (
	anyTopic      = "*"        // the source has read a topic of the name
	replacedTopic = "replaced" // such a topic was created again; the marker keeps the report across restarts
)

// recall implements driver.Options.Recall.
func (s *importer) recall(ctx context.Context, name, id string) (known, replaced bool, err error) {
	c := s.c
	this, all, again := c.markerID(name, id), c.markerID(name, anyTopic), c.markerID(name, replacedTopic)
	if known = c.used[this]; !known {
		registered, err := s.registered(ctx, this)
		if err != nil {
			return false, false, err
		}
		known = slices.Contains(registered, this)
		replaced = !known && (c.used[all] || slices.Contains(registered, all))
		if replaced || slices.Contains(registered, again) {
			c.replacement = "the " + name + " was deleted and created again, and any unread messages of the old one are lost"
		}
	}
	if replaced && c.reported != this {
		c.reported = this
		return false, false, &stopError{
			string(driver.PositionLost), c.replacement + "; the source continues with the new one",
		}
	}
	queue, err := s.markerQueue(ctx)
	if s.markers = nil; err != nil || queue == "" {
		return known, replaced, err
	}
	if c.replacement != "" { // first, because a registered topic is not found to be new again
		s.markers = append(s.markers, &partition{id: again, queue: queue})
	}
	s.markers = append(s.markers, &partition{id: this, queue: queue})
	if id != "" { // otherwise a broker that is upgraded to have ids would seem to have another topic
		s.markers = append(s.markers, &partition{id: all, queue: queue})
	}
	return known, replaced, nil
}

// markerQueue returns the queue for the markers, or "" for an exchange without one.
func (s *importer) markerQueue(ctx context.Context) (string, error) {
	if !s.c.plan.route.routed() {
		return s.c.plan.queue, nil
	}
	if _, err := s.survey(ctx); err != nil || s.fence == nil {
		return "", err
	}
	return s.fence.queue, nil
}

// registered lists the producer ids of the queue, if the cluster can, or those of the queues behind the exchange. All
// of these must answer, unless one has the wanted id.
func (s *importer) registered(ctx context.Context, wanted string) ([]string, error) {
	if s.c.plan.route.routed() {
		reach, err := s.survey(ctx)
		switch {
		case err != nil:
			return nil, err
		case slices.Contains(reach.Producers, wanted):
			return reach.Producers, nil
		}
		return reach.Producers, reach.Failure
	}
	if s.c.o.Producers == nil {
		return nil, nil
	}
	return s.c.o.Producers(ctx)
}

// openMarkers registers the markers of the driver's topic. They stay open, so that they do not count as idle.
func (s *importer) openMarkers(ctx context.Context) error {
	for _, p := range s.markers {
		if err := s.open(ctx, p); err != nil {
			return err
		}
	}
	return nil
}
