package amqp

import (
	"time"

	"weida/broker/rabbit/amqp/credit"
	"weida/broker/wire/amqp/frame"
)

func (con *consuming) basicQos(m *frame.BasicQos) error {
	if m.PrefetchSize != 0 {
		return frame.ConnectionError(frame.NotImplemented, "prefetch-size is not supported; set only a prefetch count")
	}
	server := con.conn.server
	_, global := con.prefetchCounts()
	endsGlobal := global > 0 && !server.keepsVersion8(server.o.GlobalPrefetch, "kept")
	con.step(credit.Qos{Count: uint64(m.PrefetchCount), Global: m.Global, EndsGlobal: endsGlobal})
	began := time.Now()
	// Only a global count gives running consumers room in RabbitMQ. Celery changes the other one for single tasks, and
	// waiting would cost an entry in each of its queues.
	con.awaitCredit(func(s *subscription) bool { return m.Global || endsGlobal || s.prefetch.urgent.Load() })
	con.step(credit.QosAnswered{Waited: time.Since(began)})
	con.send(&frame.BasicQosOk{})
	return nil
}

// prefetchCounts returns the prefetch count of the next consumer, and the global one. 0 is no limit.
func (con *consuming) prefetchCounts() (own, global uint64) {
	con.mu.Lock()
	defer con.mu.Unlock()
	return con.flow.Count()
}

// postponeQos is called after each synchronous method.
func (con *consuming) postponeQos(m frame.Method) {
	switch m.(type) {
	case *frame.QueueDeclare, *frame.QueueBind, *frame.ExchangeDeclare:
		con.step(credit.Declared{})
	}
}
