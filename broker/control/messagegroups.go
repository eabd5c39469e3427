package control

// GroupConcurrencyMax bounds DeliveryPolicy.GroupConcurrency.
const GroupConcurrencyMax = 10_000

const (
	fieldGroupConcurrency = "spec.delivery.groupConcurrency"
	fieldGroupMessages    = "spec.limits.groupMessages"
)

func (s *QueueSpec) validateMessageGroups(refuse func(string, string, ...any) *Error) *Error {
	switch p := &s.Delivery; {
	case p.GroupConcurrency == 0 && s.Limits.GroupMessages != 0:
		return refuse(fieldGroupMessages, "needs %s: without it, the queue has no message groups", fieldGroupConcurrency)
	case p.GroupConcurrency == 0:
	case p.GroupConcurrency > GroupConcurrencyMax:
		return refuse(fieldGroupConcurrency, "%d: at most %d are allowed; 0 means no message groups", p.GroupConcurrency,
			GroupConcurrencyMax)
	case p.SingleActiveConsumer:
		return refuse(fieldGroupConcurrency, "does not go with singleActiveConsumer: groups keep their order with any "+
			"number of consumers")
	case p.HasMaxLength():
		return refuse(fieldGroupConcurrency, "does not go with maxLength or maxLengthBytes, which would drop messages of "+
			"any group: use %s or spec.limits.messages", fieldGroupMessages)
	}
	return nil
}
