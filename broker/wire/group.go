package wire

import "fmt"

// HeaderGroup is the header that names a message's group. It takes effect in a queue with delivery.groupConcurrency,.
const HeaderGroup = "weida-group"

// GroupMax is the longest name of a message group, in bytes.
const GroupMax = 255

// GroupOf returns the name of the message group in the headers field of a frame. It is empty if there is none.
func GroupOf(headers []byte) []byte { return headerOf(headers, HeaderGroup) }

// CheckGroupLength refuses the name of a message group with BadGroup if its length exceeds GroupMax.
func CheckGroupLength(n int) *Error {
	if n <= GroupMax {
		return nil
	}
	return &Error{Code: BadGroup, Detail: fmt.Sprintf("Its name has %d bytes; the limit is %d", n, GroupMax)}
}
