//go:build full

package http_test

import (
	"fmt"

	"weida/broker/tests/internal/rig"
)

// begin sends the line and the header of a POST. A negative length is a chunked body.
func begin(u *rig.HTTPUser, target string, length int) *rig.RawConn {
	u.R.T.Helper()
	size := fmt.Sprint("Content-Length: ", length)
	if length < 0 {
		size = "Transfer-Encoding: chunked"
	}
	return u.Dial().Send(fmt.Sprintf("POST %s HTTP/1.1\r\nHost: localhost\r\n%s: %s\r\n%s\r\n\r\n", target, u.Headers[0],
		u.Headers[1], size))
}

// firstBytes returns the beginning of the answer, and leaves it unread.
func firstBytes(c *rig.RawConn) string {
	c.U.R.T.Helper()
	b, err := c.In.Peek(1024)
	c.U.R.Check(err)
	return string(b)
}

// halfClose ends what the test sends, and leaves the connection open for the answer.
func halfClose(c *rig.RawConn) *rig.RawConn {
	half, _ := c.Conn.(interface{ CloseWrite() error })
	c.U.R.Check(half.CloseWrite())
	return c
}
