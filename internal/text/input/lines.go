package input

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"
)

// Lines reads a stream line by line in constant memory. A line ends with LF or CRLF. A byte order mark at the start
// is dropped, and UTF-16 with a mark is converted to UTF-8. All other bytes are kept.
type Lines struct {
	in     *bufio.Reader
	limit  int
	number int // of the last line read
}

// NewLines returns a reader of lines that have at most limit bytes without their line end.
func NewLines(r io.Reader, limit int) *Lines {
	return &Lines{in: bufio.NewReaderSize(r, limit+len("\r\n")), limit: limit}
}

// LineTooLongError reports a line above the limit.
type LineTooLongError struct{ Line, Limit int }

func (e *LineTooLongError) Error() string {
	return fmt.Sprintf("line %d has more than %d bytes", e.Line, e.Limit)
}

// Next returns the next line without its line end, or io.EOF. The line is valid until the next call.
func (l *Lines) Next() ([]byte, error) {
	if l.number == 0 {
		if err := l.readMark(); err != nil {
			return nil, err
		}
	}
	l.number++
	line, err := l.in.ReadSlice('\n')
	switch {
	case err == nil:
		line = bytes.TrimSuffix(line[:len(line)-1], []byte("\r"))
	case errors.Is(err, bufio.ErrBufferFull), errors.Is(err, io.EOF) && len(line) > 0:
	default:
		return nil, err
	}
	if len(line) > l.limit {
		return nil, &LineTooLongError{l.number, l.limit}
	}
	return line, nil
}

// Number returns the number of the last line read, from 1.
func (l *Lines) Number() int { return l.number }

// readMark consumes a byte order mark. It waits for another byte only while those so far could begin a mark, so that
// a short first line from a pipe is not held back.
func (l *Lines) readMark() error {
	var head []byte
	for beginsMark(head) {
		var err error
		if head, err = l.in.Peek(len(head) + 1); errors.Is(err, io.EOF) && len(head) > 0 {
			break
		} else if err != nil {
			return err
		}
	}
	enc, mark := markedEncoding(head)
	if _, err := l.in.Discard(mark); err != nil {
		return err
	}
	switch enc {
	case encodingUTF32:
		return errUTF32
	case encodingUTF16LE, encodingUTF16BE:
		l.in = bufio.NewReaderSize(newUTF16Reader(l.in, enc), l.in.Size())
	case encodingUTF8:
	}
	return nil
}

func beginsMark(head []byte) bool {
	for _, m := range marks {
		if len(head) < len(m.bytes) && strings.HasPrefix(m.bytes, string(head)) {
			return true
		}
	}
	return false
}

// NotText says why a line does not look like UTF-8 text, or returns "" if it does.
func NotText(line []byte) string {
	switch {
	case bytes.IndexByte(line, 0) >= 0:
		return "has zero bytes, as UTF-16 without a byte order mark does"
	case !utf8.Valid(line):
		return "is not UTF-8"
	case bytes.IndexByte(line, '\r') >= 0:
		return "has a carriage return, which ends a line only before a line feed"
	case bytes.HasPrefix(line, []byte(byteOrderMark)):
		return "begins with a byte order mark"
	}
	return ""
}
