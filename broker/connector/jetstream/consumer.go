package jetstream

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	js "github.com/nats-io/nats.go/jetstream"

	"weida/broker/connector/driver"
	"weida/broker/wire"
	"weida/internal/host/wait"
)

const (
	progressKey = "weida.progress"
	description = "Read by a weida connector"
	// ackWait is long because a source recovers by a reset, and has no use for redeliveries.
	ackWait = 10 * time.Minute
)

// partitionOf names a stream. It includes the consumer and the filter, because another consumer or filter can select
// earlier messages that the queue does not have.
func (s *source) partitionOf(info *js.StreamInfo) string {
	sum := sha256.Sum256([]byte(s.stream + " " + s.name + " " + s.subject))
	return fmt.Sprintf("%.32s-%x-%x", s.stream, info.Created.UnixNano(), sum[:4])
}

func (s *source) partitionIn(epochID int64) string {
	if epochID == 0 {
		return s.partition
	}
	return s.partition + "-" + strconv.FormatInt(epochID, 36)
}

func (s *source) filter() string { return cmp.Or(s.subject, ">") }

// prepare creates or checks the consumer, and resets it to its first unacknowledged message. After the reset the server
// delivers in the order of the stream, and numbers its deliveries from 1.
func (s *source) prepare(ctx context.Context, o driver.Options) error {
	var major, minor int
	version := s.nc.ConnectedServerVersion()
	if _, err := fmt.Sscanf(version, "%d.%d", &major, &minor); err == nil && major == 2 && minor < 14 {
		return refused(fmt.Sprintf("nats-server %d.%d cannot reset a consumer", major, minor),
			"a source needs nats-server 2.14 or later")
	}
	// The consumer is read before the stream, so that it can be ahead of the stream only after a loss.
	var existing *js.ConsumerInfo
	switch consumer, err := s.api.Consumer(ctx, s.stream, s.name); {
	case err == nil:
		existing = consumer.CachedInfo()
	case errors.Is(err, js.ErrNotPullConsumer):
		return s.unsuitable("is a push consumer")
	case !errors.Is(err, js.ErrConsumerNotFound):
		return err
	}
	stream, err := s.lookUp(ctx)
	if err != nil {
		return err
	}
	info := stream.CachedInfo()
	s.partition = s.partitionOf(info)
	s.watch = removalWatchOf(info, s.filter(), o.Losses)
	s.isMirror = info.Config.Mirror != nil
	skip, err := s.skipsExisting(ctx, o, existing, info)
	if err != nil {
		return err
	}
	p, floor, err := s.recall(existing, info, o.Name, skip)
	if err != nil {
		return err
	}
	var current epoch
	if len(p.Epochs) > 0 {
		current = p.Epochs[len(p.Epochs)-1]
	}
	stored, err := o.Stored(ctx, s.partitionIn(current.ID))
	if err != nil {
		return err
	}
	delivered := stored.Highest
	if existing != nil && p.Restart == 0 {
		delivered = max(delivered, existing.Delivered.Stream)
	}
	// A power cut can take acknowledged messages from a queue that is not flushed. The stream may still have them.
	if back := max(stored.Complete, p.Start, max(current.From, 1)-1); o.Evidence.Persistence != wire.Flushed &&
		back < floor && (existing == nil || existing.Config.DeliverPolicy == js.DeliverAllPolicy) {
		floor, p.Restart = back, back+1
	}
	from, err := s.findLoss(ctx, stream, p.Newest, delivered)
	if err != nil {
		return err
	}
	if stored.Highest > 0 {
		p.Next = max(p.Next, stored.Highest+1)
	}
	if from > 0 {
		p.begin(from, newEpochID())
		floor = min(floor, from-1)
		p.Start, p.Restart = min(p.Start, floor), floor+1
	}
	if err := s.checkRemoved(ctx, info.State, &p, floor); err != nil {
		return err
	}
	s.guarantee = sourceGuarantee(info.Config, s.name, p.Unchecked)
	s.remember(p, floor)
	config := s.configure(existing, info, o.Window)
	s.batch = min(maxBatch, max(o.Window, 1), cmp.Or(config.MaxRequestBatch, maxBatch))
	if err := s.save(ctx, config, p, existing == nil); err != nil {
		return err
	}
	if p.Restart == 0 {
		_, err = stream.ResetConsumer(ctx, s.name)
		return err
	}
	if _, err = stream.ResetConsumerToSequence(ctx, s.name, p.Restart); err != nil {
		return err
	}
	p.Restart = 0
	s.remember(p, floor)
	return s.save(ctx, config, p, false)
}

// skipsExisting reports whether startAt end applies. It applies once for each name of a stream and a consumer.
func (s *source) skipsExisting(
	ctx context.Context, o driver.Options, existing *js.ConsumerInfo, info *js.StreamInfo,
) (bool, error) {
	created := strconv.FormatInt(info.Created.UnixNano(), 16)
	known, replaced, err := o.Recall(ctx, "stream "+s.stream+" of consumer "+s.name, created)
	s.memory.mu.Lock()
	defer s.memory.mu.Unlock()
	if err != nil || !s.atEnd || replaced || existing != nil || s.memory.stream != "" || info.State.LastSeq == 0 {
		return false, err
	}
	if known { // only the consumer had the sequence at which the source began
		return false, &driver.Error{
			Reason: driver.PositionLost, Err: errors.New("the consumer " + s.name + " was deleted with the source's position"),
			Advice: "set spec.policy.startAt to begin to read the whole stream, which can repeat messages, or write a new " +
				"name in spec.policy.consumer to skip the stream's messages",
		}
	}
	return true, nil
}

// recall returns the source's progress, and the sequence after which it continues.
func (s *source) recall(
	existing *js.ConsumerInfo, info *js.StreamInfo, connector string, skip bool,
) (progress, uint64, error) {
	var p progress
	var floor uint64
	if existing != nil {
		if text := existing.Config.Metadata[progressKey]; text != "" && json.Unmarshal([]byte(text), &p) != nil {
			return p, 0, s.unsuitable("has invalid metadata " + progressKey)
		}
		if why := s.mismatch(existing, p.Connector == connector); why != "" {
			return p, 0, s.unsuitable(why)
		}
		if p.Connector != connector || !slices.Equal(filtersOf(existing.Config), []string{s.filter()}) {
			p.forgetNext()
		}
		floor = existing.AckFloor.Stream
	}
	s.memory.mu.Lock()
	defer s.memory.mu.Unlock()
	switch {
	case s.memory.stream == s.partition:
		epochLost := !slices.Equal(p.Epochs, s.memory.progress.Epochs)
		p = s.memory.progress
		// The consumer may be gone, or the server may have lost its reset to the start of an epoch.
		if p.Restart == 0 && (existing == nil || epochLost) {
			p.Restart = s.memory.floor + 1
		}
	case skip:
		// The epoch keeps the skipped messages from counting as duplicates if they are read later.
		p.Restart = info.State.LastSeq + 1
		p.begin(p.Restart, newEpochID())
	}
	if p.Restart > 0 {
		floor = p.Restart - 1
	}
	if p.Connector != connector {
		p.Connector, p.Start = connector, floor
	}
	return p, floor, nil
}

func (s *source) remember(p progress, floor uint64) {
	s.progress = p
	s.memory.mu.Lock()
	defer s.memory.mu.Unlock()
	s.memory.stream, s.memory.progress, s.memory.floor = s.partition, p, floor
}

// findLoss is firstReused, but gives the new leader of a replicated stream time to apply its log.
func (s *source) findLoss(ctx context.Context, stream js.Stream, newest mark, delivered uint64) (uint64, error) {
	from, err := firstReused(ctx, stream, s.filter(), newest, delivered)
	if from == 0 || stream.CachedInfo().Config.Replicas < 2 {
		return from, err
	}
	wait.Sleep(ctx, 2*time.Second)
	if stream, err = s.lookUp(ctx); err != nil {
		return 0, err
	}
	return firstReused(ctx, stream, s.filter(), newest, delivered)
}

// mismatch says why the source cannot use an existing consumer, or returns "".
func (s *source) mismatch(info *js.ConsumerInfo, own bool) string {
	config := info.Config
	switch {
	case config.AckPolicy != js.AckExplicitPolicy:
		return "does not have explicit acknowledgements"
	case config.MaxDeliver > 0:
		return "limits its deliveries"
	case config.HeadersOnly:
		return "delivers no bodies"
	case config.Durable == "" || config.InactiveThreshold > 0 && config.Description != description:
		return "is deleted when it is idle"
	case config.DeliverPolicy == js.DeliverLastPerSubjectPolicy:
		return "delivers only the last message of each subject"
	case !own && !slices.Equal(filtersOf(config), []string{s.filter()}):
		return "has a filter other than spec.policy.subject"
	case !own && info.NumWaiting > 0:
		return "has another reader"
	}
	return ""
}

func (s *source) unsuitable(why string) error {
	return refused("the consumer "+s.name+" "+why, "delete it, or write another name in spec.policy.consumer")
}

// configure returns the consumer's configuration. A consumer that weida did not create keeps its limits.
func (s *source) configure(existing *js.ConsumerInfo, info *js.StreamInfo, window int) js.ConsumerConfig {
	config := js.ConsumerConfig{
		Durable: s.name, Description: description, AckPolicy: js.AckExplicitPolicy, AckWait: ackWait, MaxDeliver: -1,
	}
	if existing != nil {
		config = existing.Config
	}
	config.FilterSubject, config.FilterSubjects = s.subject, nil
	if config.Description == description {
		config.MaxAckPending = window + 2*maxBatch
		if limit := info.Config.ConsumerLimits.MaxAckPending; limit > 0 {
			config.MaxAckPending = min(config.MaxAckPending, limit)
		}
	}
	return config
}

// save writes the consumer's configuration, with the progress in its metadata.
func (s *source) save(ctx context.Context, config js.ConsumerConfig, p progress, create bool) error {
	text, err := json.Marshal(p)
	if err != nil {
		return err
	}
	metadata := map[string]string{}
	maps.Copy(metadata, config.Metadata)
	metadata[progressKey] = string(text)
	config.Metadata = metadata
	if create {
		_, err = s.api.CreateConsumer(ctx, s.stream, config)
	} else {
		_, err = s.api.UpdateConsumer(ctx, s.stream, config)
	}
	return err
}

// Probe checks that the stream and the consumer still exist, and copies the progress to the consumer.
func (s *source) Probe(ctx context.Context) (g driver.Guarantee, _ error) {
	err := s.call(ctx, func(ctx context.Context) error {
		stream, err := s.lookUp(ctx)
		if err != nil {
			return err
		}
		if s.partitionOf(stream.CachedInfo()) != s.partition {
			return errors.New("the stream " + s.stream + " was created again")
		}
		consumer, err := stream.Consumer(ctx, s.name)
		if err != nil {
			return err
		}
		if err := s.lookAhead(ctx, stream.CachedInfo().State, consumer.CachedInfo()); err != nil {
			return err
		}
		s.memory.mu.Lock()
		p := s.memory.progress
		s.memory.mu.Unlock()
		g = sourceGuarantee(stream.CachedInfo().Config, s.name, p.Unchecked)
		config := consumer.CachedInfo().Config
		if text, err := json.Marshal(p); err != nil || string(text) == config.Metadata[progressKey] {
			return err
		}
		return s.save(ctx, config, p, false)
	})
	return g, err
}
