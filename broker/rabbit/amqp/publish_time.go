package amqp

import (
	"time"

	"weida/broker/wire"
	"weida/broker/wire/amqp/frame"
	"weida/broker/wire/schedule"
)

// withDeliveryTime schedules a message whose header table names a time. That is a timestamp, or an integer of
// milliseconds since 1970. As in RabbitMQ, other types have no effect. The queue judges whether the time has passed,
// because this node's clock may be wrong.
func (pub *publishing) withDeliveryTime(h wire.Headers, table frame.Table) (wire.Headers, error) {
	v, stated := table.Get(schedule.DeliveryTime)
	if !stated {
		return h, nil
	}
	now := time.Now().UnixMilli()
	latest := now + wire.LongTimeMaxMS
	at, _ := v.Int()
	if seconds, isTimestamp := v.Timestamp(); isTimestamp {
		at = min(max(seconds, 0), latest) * 1000
	}
	switch {
	case at <= 0:
		return h, nil
	case at > latest:
		return nil, mismatch("the header %s is %v, which is more than ten years from now", schedule.DeliveryTime, v)
	}
	return append(h, wire.Header{Key: schedule.Header, Value: schedule.At(at)}), nil
}
