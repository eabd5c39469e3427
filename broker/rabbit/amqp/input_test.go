package amqp

import (
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

// pausedConn is the socket of a process that is paused during its first read. The deadline wins against the input.
type pausedConn struct {
	net.Conn
	pause time.Duration
}

func (*pausedConn) SetReadDeadline(time.Time) error { return nil }

func (c *pausedConn) Read(p []byte) (int, error) {
	if c.pause == 0 {
		return copy(p, "beat"), nil
	}
	time.Sleep(c.pause)
	c.pause = 0
	return 0, os.ErrDeadlineExceeded
}

func TestPauseOfTheNodeIsNoSilenceOfTheClient(t *testing.T) {
	const patience = 2 * time.Second
	for pause, silent := range map[time.Duration]bool{patience: true, 6 * time.Second: false} {
		synctest.Test(t, func(t *testing.T) {
			in := input{conn: &pausedConn{pause: pause}, patience: patience}
			if _, err := in.Read(make([]byte, 8)); (err != nil) != silent {
				t.Errorf("a timeout after %v gives %v", pause, err)
			}
		})
	}
}
