// Package credit decides how many messages the queues may assign to the consumers of one AMQP channel.
//
// A Flow is a state machine. It reads no clock, takes no lock and calls nothing. Its caller passes each Event to
// Flow.Step, performs the returned actions in order, and passes Tick at Flow.Deadline.
//
// A consumer's credit is a total, counted from its beginning. It is the lowest of three numbers:
//
//	ended deliveries + the consumer's prefetch count           count.go
//	admitted deliveries + the free places of a global count    shared.go
//	arrived deliveries + a window                              window.go
//
// Credit alone cannot keep the prefetch counts, because a count may fall while messages are on their way. So each
// delivery must also be admitted when it arrives:
//
//	Arrived -> Admit  -> Ended       the client gets the message
//	        -> Refuse -> Returned    the message returns to its queue, and uses no attempt
package credit
