package connector

import (
	"bufio"
	"errors"
	"io"

	"weida/broker/wire"
)

// line is one line of a file: its bytes are [start, end), without the newline; the next begins at next.
type line struct {
	start, end, next int64
	text             []byte // valid until the next line is read; nil if it is longer than wire.InlineMax
}

// lines reads a file line by line, in constant memory.
type lines struct {
	at int64
	r  *bufio.Reader
}

// linesFrom reads lines from r, which starts at position at of the file.
func linesFrom(r io.Reader, at int64) *lines {
	return &lines{at: at, r: bufio.NewReaderSize(r, wire.InlineMax+1)}
}

// next returns the next line. With io.EOF it returns the unfinished rest of the file, which may be empty; the reader
// must not be used after that.
func (l *lines) next() (line, error) {
	text, err := l.r.ReadSlice('\n')
	n := int64(len(text))
	long := false
	for errors.Is(err, bufio.ErrBufferFull) {
		long = true
		text, err = l.r.ReadSlice('\n')
		n += int64(len(text))
	}
	ln := line{start: l.at, end: l.at + n, next: l.at + n, text: text}
	if err == nil {
		ln.end--
		ln.text = text[:len(text)-1]
	}
	if long {
		ln.text = nil
	}
	l.at = ln.next
	return ln, err
}
