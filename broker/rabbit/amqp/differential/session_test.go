//go:build system

package differential

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"weida/broker/wire/amqp/frame"
)

// hosts are the virtual hosts of the connections, and connectionOf has the connection of each channel of a sequence.
var (
	hosts        = [...]string{"/", "/", "other"}
	connectionOf = [...]int{0, 0, 1, 2}
)

// probeChannel is the number of the channel on which a connection looks at its queues.
const probeChannel = 9

// session is one sequence on one broker.
type session struct {
	*sequence
	addr   string
	prefix string // of all names, so that sequences do not meet

	connections [len(hosts)]*connection
	probes      [len(hosts)]*channel
	channels    [len(connectionOf)]*channel
	queues      map[place]int // the connection that may look at each queue that exists
	exclusive   map[place]bool
	consumers   map[place]int // the channel of each queue's consumer
	published   int
}

// place is a queue in a virtual host.
type place struct{ host, name string }

func (s *session) queueName(i int) string { return fmt.Sprint(s.prefix, "q", i) }

func (s *session) exchangeName(i int) string {
	if i < 0 {
		return ""
	}
	return fmt.Sprint(s.prefix, "e", i)
}

// key returns a routing key. One that stands for a queue gets the prefix.
func (s *session) key(key string) string {
	if strings.HasPrefix(key, "q") {
		return s.prefix + key
	}
	return key
}

func (s *session) typeOf(exchange int) string {
	if exchange == exchangeCount {
		return s.DeadType
	}
	return s.Types[max(exchange, 0)]
}

func (s *session) probe(connection int) *channel {
	if s.connections[connection] == nil {
		s.connections[connection], s.probes[connection] = connect(s.addr, hosts[connection]), nil
	}
	if p := s.probes[connection]; p == nil || p.closed != 0 {
		s.probes[connection] = s.connections[connection].open(probeChannel)
	}
	return s.probes[connection]
}

// channel returns a channel of the sequence. It opens the channel if necessary, and prepares its virtual host.
func (s *session) channel(i int) *channel {
	if s.channels[i] != nil {
		return s.channels[i]
	}
	s.prepareHost(connectionOf[i])
	ch := s.probe(connectionOf[i]).conn.open(uint16(i + 1))
	switch s.channels[i] = ch; s.Modes[i] {
	case "confirm":
		ch.call(&frame.ConfirmSelect{})
	case "tx":
		ch.call(&frame.TxSelect{})
	}
	return ch
}

// prepareHost declares what most sequences need, unless that was done.
func (s *session) prepareHost(connection int) {
	dead := place{hosts[connection], s.queueName(queueCount)}
	if _, done := s.queues[dead]; done {
		return
	}
	p, deadExchange := s.probe(connection), s.exchangeName(exchangeCount)
	p.call(&frame.ExchangeDeclare{Exchange: deadExchange, Type: s.DeadType, Durable: true})
	p.call(&frame.QueueDeclare{Queue: dead.name, Durable: true})
	p.call(&frame.QueueBind{Queue: dead.name, Exchange: deadExchange, RoutingKey: "#"})
	s.queues[dead] = connection
	for i := range queueCount - 1 {
		p.call(s.exchangeDeclare(step{Exchange: i}))
		p.call(s.queueDeclare(step{Queue: i}))
		s.queues[place{dead.host, s.queueName(i)}] = connection
	}
}

// forget drops a channel that is closed.
func (s *session) forget(i int) {
	s.channels[i] = nil
	maps.DeleteFunc(s.consumers, func(_ place, channel int) bool { return channel == i })
}

// observe returns all that has happened since the last call of endStep, and the counts of the queues.
func (s *session) observe() (text string, expiring bool) {
	var lines []string
	for _, ch := range s.channels { // the broker has then passed on what the channel has sent
		if ch != nil {
			ch.call(&frame.ChannelFlow{Active: true})
		}
	}
	for q, i := range s.consumers { // only RabbitMQ deletes such a queue at once after an exception
		if s.AutoDelete && q.name == s.queueName(temporaryQueue) && s.channels[i].closed != 0 {
			s.probe(s.queues[q]).call(&frame.QueueDelete{Queue: q.name})
		}
	}
	byName := func(a, b place) int { return cmp.Compare(a.host+a.name, b.host+b.name) }
	for _, q := range slices.SortedFunc(maps.Keys(s.queues), byName) {
		reply := s.probe(s.queues[q]).call(&frame.QueueDeclare{Queue: q.name, Passive: true})
		lines = append(lines, fmt.Sprintf("%s: %+v", q.host, reply))
		if ok, exists := reply.(*frame.QueueDeclareOk); exists && s.Limit == expire && q.name == s.queueName(limitedQueue) {
			expiring = expiring || ok.MessageCount > 0
		}
	}
	for i, ch := range s.channels {
		if ch == nil {
			continue
		}
		if len(s.consumers) > 0 || s.Modes[i] == "confirm" { // the queues have passed on their messages
			ch.call(&frame.ChannelFlow{Active: true})
		}
		if ch.closed != 0 {
			lines = append(lines, fmt.Sprint("channel ", i, " is closed with ", ch.closed))
		}
		for _, kind := range slices.Sorted(maps.Keys(ch.events)) {
			for _, event := range ch.events[kind] {
				lines = append(lines, fmt.Sprint("channel ", i, " ", kind, ": ", event))
			}
		}
	}
	return strings.Join(lines, "\n"), expiring
}

func (s *session) endStep() {
	for i, ch := range s.channels {
		if ch != nil && ch.closed != 0 {
			s.forget(i)
		} else if ch != nil {
			clear(ch.events)
		}
	}
}

// drain takes all messages, and returns them.
func (s *session) drain() string {
	var lines []string
	for q, connection := range s.queues {
		p := s.probe(connection)
		for more := true; more; {
			_, more = p.call(&frame.BasicGet{Queue: q.name, NoAck: true}).(*frame.BasicGetOk)
		}
		if q.name == s.queueName(queueCount) { // the dead letters of different queues arrive in any order
			slices.Sort(p.events["get"])
		}
		for i, message := range p.events["get"] {
			lines = append(lines, fmt.Sprintf("%s %s %03d: %s", q.host, q.name, i, message))
		}
		clear(p.events)
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

// end deletes what the sequence has made.
func (s *session) end() {
	for q, connection := range s.queues {
		s.probe(connection).send(&frame.QueueDelete{Queue: q.name, NoWait: true})
		for i := 0; i <= exchangeCount && q.name == s.queueName(queueCount); i++ {
			s.probe(connection).send(&frame.ExchangeDelete{Exchange: s.exchangeName(i), NoWait: true})
		}
	}
	for i, c := range s.connections {
		if c != nil {
			s.probe(i).call(&frame.ChannelFlow{Active: true})
			c.close()
		}
	}
}
