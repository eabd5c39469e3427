//go:build full

package clienttest_test

import (
	"context"
	"errors"
	"fmt"
	"path"
	"reflect"
	"runtime"
	"strings"
	"testing"

	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/endpoint/channel"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

// A scripted broker has no channels, like a released node. These tests run once more with one that has them.
func TestOverChannels(t *testing.T) {
	for _, test := range []func(*testing.T){
		TestSendDoesNotAllocate, TestSentAgainWhileDoneRuns, TestCreditIsGrantedAgain, TestLimit, TestSettles,
		TestSettlesOnALostConnection, TestSuperseded, TestLargeDeliveries, TestClosedConsumer, TestGapsCanBeFilled,
		TestFencedProducerEnds, TestLargeBody, TestLargeRefusedAtOnce, TestLargeBodyWithFullWindow,
		TestStreamEndsUnderLargeBody, TestPeek, TestRequests, TestOutcomes, TestLostConnection, TestStreamEndedByBroker,
		TestBrokerStops, TestBrokerBreaksTheProtocol, TestWindow, TestRefusedOpens, TestSentAgain,
		TestNarrowerSecondStream, TestStoppingBrokerIsLeft, TestForgottenProducer, TestWithoutIDNothingIsSentAgain,
		TestLargeSentAgain, TestLargeInFlightSentAgain, TestAnotherAddress, TestRequestOnDeadConnection,
		TestConsumerResumes, TestSettlesLostInBetween, TestLimitOverTwoStreams, TestConsumersThatEnd,
		TestUnreadBodiesStallNoOtherQueue,
	} {
		t.Run(path.Ext(runtime.FuncForPC(reflect.ValueOf(test).Pointer()).Name())[1:], test)
	}
}

func overChannels(t *testing.T) bool { return strings.HasPrefix(t.Name(), "TestOverChannels/") }

// heldStream is a stream or channel that counts against the client's limit until it is released.
type heldStream interface {
	channel.Stream
	ReleaseStreamCredit()
}

type heldChannel struct {
	*channel.Channel
	release func()
}

func (c heldChannel) ReleaseStreamCredit() { c.release() }

// serveChannels serves the first stream of conn, and passes on the channels that the client opens.
func (s *script) serveChannels(conn *endpoint.Conn) chan heldStream {
	opened := make(chan heldStream, endpoint.StreamsMax)
	go func() {
		stream, err := conn.AcceptStream(s.ctx)
		if err != nil {
			return
		}
		r := wire.NewReader(stream)
		if f, err := r.Next(); err != nil || f.Type() != wire.TypeOpenChannels {
			return // the test waits for a channel in vain
		}
		_ = channel.New(stream, channel.Options{ // the channels report the error
			Windows: channel.NewBudget(64 << 20), Channels: endpoint.StreamsMax, Noop: func() {},
			Serve: func(c *channel.Channel) {
				held, release := context.WithCancel(conn.Context())
				opened <- heldChannel{c, release}
				<-held.Done()
			},
		}).Run(r)
	}()
	return opened
}

// acceptStream takes the client's next stream or channel.
func (s *script) acceptStream() (heldStream, error) {
	if s.channels == nil {
		return s.conn.AcceptStream(s.ctx)
	}
	select {
	case c := <-s.channels:
		return c, nil
	case <-s.ctx.Done():
		return nil, s.ctx.Err()
	}
}

// More producers than a connection has streams share one connection. Those that close make space for others.
func TestProducersShareAConnection(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		h := newRealNode(t)
		c := h.Client()
		for round := range 3 {
			var open []*client.Producer
			for range 400 {
				p, err := c.Producer(t.Context(), "demo", client.ProducerOptions{Want: written, Window: 1})
				h.Check(err)
				open = append(open, p)
			}
			for _, p := range open {
				h.Check(p.Close(t.Context()))
			}
			if n := h.Nodes[0].Counters().ConnectionsTotal; n != 1 {
				t.Fatalf("%d connections after round %d", n, round)
			}
		}
	})
}

// A queue is served while, on the same stream, a callback blocks, deliveries are not taken and a queue is deleted.
func TestStalledChannelsDelayNoOther(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		defer cancel()
		h := newRealNode(t)
		c := h.Client()
		producers := make(map[string]*client.Producer)
		for _, name := range []string{"stalled", "deleted", "good"} {
			h.MakeQueue(name, control.QueueSpec{})
			p, err := c.Producer(ctx, name, client.ProducerOptions{Want: written})
			h.Check(err)
			producers[name] = p
		}
		untaken, err := c.Consumer(ctx, "stalled", client.ConsumerOptions{})
		h.Check(err)
		defer untaken.Close()
		blocked, goOn := make(chan struct{}, 100), make(chan struct{})
		for range cap(blocked) {
			m := client.Message{Bytes: pattern(32 << 10)}
			h.Check(producers["stalled"].Send(ctx, m, func(client.Result) { blocked <- struct{}{}; <-goOn }))
		}
		<-blocked
		_, err = h.Nodes[0].Mutate(ctx, control.Mutation{Verb: control.Delete, Kind: control.KindQueue, Name: "deleted"})
		h.Check(err)

		good, err := c.Consumer(ctx, "good", client.ConsumerOptions{Limit: 50})
		h.Check(err)
		defer good.Close()
		for i := range 50 {
			r, err := producers["good"].Publish(ctx, client.Message{Bytes: fmt.Append(nil, i)})
			if err != nil || r.Outcome != client.OK {
				t.Fatalf("message %d: %+v, %v", i, r, err)
			}
		}
		for d := range h.Each(good.Deliveries(ctx)) {
			read(t, d, fmt.Append(nil, d.Offset))
			h.Check(d.Accept(ctx))
		}
		if stale, err := good.Flush(ctx); errors.Join(err, ctx.Err()) != nil || len(stale) > 0 {
			t.Error(stale, err, ctx.Err())
		}
		for err = nil; err == nil; { // until the deletion reaches the channel
			_, err = producers["deleted"].Publish(ctx, client.Message{})
		}
		if e, ok := errors.AsType[*wire.Error](err); !ok || e.Code != wire.QueueDeleted {
			t.Errorf("the producer of the deleted queue ended with %v", err)
		}
		close(goOn)
		h.Check(producers["stalled"].Close(ctx))
		if len(blocked) != cap(blocked)-1 {
			t.Errorf("%d of %d messages have a result", len(blocked)+1, cap(blocked))
		}
	})
}
