//go:build full

package sessiontest

import (
	"fmt"
	"regexp"
	"runtime"
	"strings"
	"time"

	"weida/broker/wire/routing"
)

// drain replaces all clients by one that takes every message that is left.
func (s *session) drain() {
	for _, c := range s.connections {
		s.disconnect(c)
	}
	for range s.queues {
		s.resume()
	}
	s.endRound()
	ch := s.openPlainChannel(s.connect(0))
	for _, q := range s.queues {
		s.startConsumer(&consumer{ch: ch, queue: q, noAck: true})
	}
	if s.stream != nil {
		s.startReader(&reader{ch: ch, limit: 1<<16 - 1})
	}
	s.endRound()
	if s.stream != nil {
		s.auditStream()
	}
	s.disconnect(ch.conn)
}

// checkReleased checks that the nodes keep nothing for clients that have gone.
func (s *session) checkReleased() {
	s.observer.close()
	s.openReplyQueues()
	deadline := time.Now().Add(patience)
	for pause := silence; ; pause *= 2 {
		s.runFor(pause)
		err := s.leak()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			s.failf("after the last client has gone, %v", err)
		}
	}
}

func (s *session) leak() error {
	for i, node := range s.Nodes {
		memory := node.Counters().Memory
		if memory.Incoming.Used != 0 || memory.Outgoing.Used != 0 {
			return fmt.Errorf("n%d holds memory for messages: %+v", i+1, memory)
		}
	}
	for _, q := range s.Any().Registry().Queues {
		name := q.Metadata.Name
		if strings.HasPrefix(name, "temporary") {
			return fmt.Errorf("%s is not deleted", name)
		}
		if s.Live(name).Subscriptions > 0 && !strings.HasPrefix(name, routing.ReplyQueuePrefix) {
			return fmt.Errorf("%s has subscriptions", name)
		}
	}
	stacks := clientGoroutines()
	if len(stacks) > s.idleGoroutines {
		return fmt.Errorf("%d goroutines have become these:\n%s", s.idleGoroutines, strings.Join(stacks, "\n\n"))
	}
	return nil
}

var servesClients = regexp.MustCompile(`/amqp\.|session\.\(\*(consumer|reader)\)|client\.\(\*(Consumer|Reader)\)`)

// clientGoroutines returns the stacks of the AMQP listeners, consumers and readers. Sessions run one at a time, so all
// of them belong to the caller's.
func clientGoroutines() []string {
	dump := make([]byte, 4<<20)
	return filter(strings.Split(string(dump[:runtime.Stack(dump, true)]), "\n\n"), servesClients.MatchString)
}
