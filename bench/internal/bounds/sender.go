package bounds

import (
	"errors"
	"fmt"
	"sync"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

var errNack = errors.New("basic.nack")

// parallelSenders is how many connections declare at the same time.
const parallelSenders = 32

// sender is an AMQP client. It keeps its first error, and its methods do nothing after that.
type sender struct {
	*amqp091.Channel
	url  string
	name string // of its queue and of its exchange, and the prefix of further ones

	mu          sync.Mutex
	err         error
	connections []*amqp091.Connection
	exception   chan *amqp091.Error // of its own channel
	confirms    bool
}

func newSender(url, name string) *sender {
	s := &sender{url: url, name: name}
	if s.Channel = s.open(s.dial()); s.Channel != nil {
		s.exception = s.NotifyClose(make(chan *amqp091.Error, 1))
	}
	return s
}

// do calls f unless the sender has failed.
func (s *sender) do(f func() error) {
	if s.failure() != nil {
		return
	}
	err := f()
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil || s.err != nil {
		return
	}
	s.err = err
	if s.Channel != nil && s.IsClosed() { // a method without a reply reports only that
		if e := <-s.exception; e != nil {
			s.err = e
		}
	}
}

func (s *sender) failure() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}

func (s *sender) dial() (conn *amqp091.Connection) {
	s.do(func() (err error) {
		if conn, err = amqp091.Dial(s.url); err == nil {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.connections = append(s.connections, conn)
		}
		return err
	})
	return conn
}

func (s *sender) open(conn *amqp091.Connection) (ch *amqp091.Channel) {
	s.do(func() (err error) {
		ch, err = conn.Channel()
		return err
	})
	return ch
}

func (s *sender) close() {
	for _, conn := range s.connections {
		_ = conn.Close() // the node may have closed it
	}
}

// repeat calls f n times on the sender's channel.
func (s *sender) repeat(n int, f func(i int) error) {
	for i := range n {
		s.do(func() error { return f(i) })
	}
}

// spread calls f n times, on several further connections at once.
func (s *sender) spread(n int, f func(ch *amqp091.Channel, i int) error) {
	var all sync.WaitGroup
	for first := range min(n, parallelSenders) {
		all.Go(func() {
			ch := s.open(s.dial())
			for i := first; i < n; i += parallelSenders {
				s.do(func() error { return f(ch, i) })
			}
		})
	}
	all.Wait()
}

func (s *sender) numbered(i int) string { return fmt.Sprint(s.name, "-", i) }

func declareQueue(ch *amqp091.Channel, name string, arguments amqp091.Table) error {
	_, err := ch.QueueDeclare(name, false, false, false, false, arguments)
	return err
}

// declare declares the sender's queue, and its exchange.
func (s *sender) declare(kind string) {
	s.do(func() error { return declareQueue(s.Channel, s.name, nil) })
	s.do(func() error { return s.ExchangeDeclare(s.name, kind, false, false, false, false, nil) })
}

// bind gives the sender's queue n bindings to its exchange.
func (s *sender) bind(n int, binding func(i int) (string, amqp091.Table)) {
	s.spread(n, func(ch *amqp091.Channel, i int) error {
		key, arguments := binding(i)
		return ch.QueueBind(s.name, key, s.name, false, arguments)
	})
}

// fanOut binds n queues to a new fanout exchange.
func (s *sender) fanOut(n int) {
	s.declare("fanout")
	s.spread(n, func(ch *amqp091.Channel, i int) error {
		return errors.Join(declareQueue(ch, s.numbered(i), nil), ch.QueueBind(s.numbered(i), "", s.name, false, nil))
	})
}

// publish publishes a message n times, and waits for the confirms.
func (s *sender) publish(exchange, key string, n int, m amqp091.Publishing) {
	if !s.confirms {
		s.do(func() error { return s.Confirm(false) })
		s.confirms = true
	}
	confirms := make([]*amqp091.DeferredConfirmation, n)
	s.repeat(n, func(i int) (err error) {
		confirms[i], err = s.PublishWithDeferredConfirm(exchange, key, false, false, m)
		return err
	})
	s.repeat(n, func(i int) error {
		if !confirms[i].Wait() {
			return errNack
		}
		return nil
	})
}

// fill declares the sender's queue, and gives it n messages.
func (s *sender) fill(n int) {
	s.declare("direct")
	s.publish("", s.name, n, amqp091.Publishing{})
}

// hold receives n messages, and leaves them unacknowledged.
func (s *sender) hold(n int) {
	s.fill(n)
	s.do(func() error {
		deliveries, err := s.Consume(s.name, s.name, false, false, false, false, nil)
		for i := 0; i < n && err == nil; i++ {
			<-deliveries
		}
		return errors.Join(err, s.Cancel(s.name, false))
	})
}

// await returns when the node has handled the earlier methods.
func (s *sender) await() { s.do(func() error { return s.Flow(true) }) }
