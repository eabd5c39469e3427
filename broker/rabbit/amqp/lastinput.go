package amqp

import (
	"sync/atomic"
	"time"

	"weida/broker/wire/amqp/frame"
)

// A client goes on publishing until it has read connection.close. AMQP lets a broker drop those messages, and a
// publisher without confirms would not learn of that. A node that stops therefore stores them.
//
// It does so until the client answers connection.close, for up to closeTimeout.

// lastInput is the state of that input.
type lastInput struct {
	needed bool        // guarded by turn; the connection has published without confirms
	begun  atomic.Bool // connection.close is sent, and the connection's context has not ended with it
}

// beginLastInput sends connection.close, and leaves the channels open until the answer. The caller holds turn.
func (c *connection) beginLastInput() {
	c.lastInput.begun.Store(true)
	c.out.sendLast(&frame.ConnectionClose{ReplyCode: errStopping.Code, ReplyText: errStopping.Error()})
	time.AfterFunc(closeTimeout, c.abort)
}

// handleLastInput handles the publishes and acks of channels without confirms. It reports whether the frame was the
// last.
func (c *connection) handleLastInput(f frame.Frame) (done bool, _ error) {
	ch := c.channels[f.Channel]
	if ch == nil || !ch.publishing.getsNoAnswers() {
		return c.answerClose(f), nil
	}
	if f.Type == frame.TypeMethod {
		switch m, _ := frame.ParseMethod(f.Payload); m.(type) {
		case *frame.BasicPublish, *frame.BasicAck:
		default:
			return false, nil
		}
	}
	return false, c.handleChannel(f)
}
