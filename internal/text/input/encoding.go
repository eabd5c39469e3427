package input

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"unicode/utf16"
	"unicode/utf8"
)

type encoding int

const (
	encodingUTF8 encoding = iota
	encodingUTF16LE
	encodingUTF16BE
	encodingUTF32
)

var errUTF32 = errors.New("the file is UTF-32; save it as UTF-8")

// marks are the byte order marks. That of UTF-32LE begins with that of UTF-16LE, so it comes first.
var marks = []struct {
	bytes    string
	encoding encoding
}{
	{byteOrderMark, encodingUTF8},
	{"\xff\xfe\x00\x00", encodingUTF32},
	{"\x00\x00\xfe\xff", encodingUTF32},
	{"\xff\xfe", encodingUTF16LE},
	{"\xfe\xff", encodingUTF16BE},
}

// markedEncoding returns the encoding that b's byte order mark names and the length of the mark, 0 if there is none.
func markedEncoding(b []byte) (encoding, int) {
	for _, m := range marks {
		if bytes.HasPrefix(b, []byte(m.bytes)) {
			return m.encoding, len(m.bytes)
		}
	}
	return encodingUTF8, 0
}

// unmarkedEncoding recognizes an encoding by the zero bytes of two leading ASCII characters.
func unmarkedEncoding(b []byte) encoding {
	if len(b) < 4 {
		return encodingUTF8
	}
	switch [4]bool{b[0] == 0, b[1] == 0, b[2] == 0, b[3] == 0} {
	case [4]bool{false, true, false, true}:
		return encodingUTF16LE
	case [4]bool{true, false, true, false}:
		return encodingUTF16BE
	case [4]bool{false, true, true, true}, [4]bool{true, true, true, false}:
		return encodingUTF32
	}
	return encodingUTF8
}

// utf16Reader converts UTF-16 to UTF-8. Half a character is an error; it is never replaced by U+FFFD.
type utf16Reader struct {
	in      *bufio.Reader
	order   binary.ByteOrder
	line    int
	pending bytes.Buffer // converted and not yet read
	err     error        // returned when pending is empty
}

func newUTF16Reader(in *bufio.Reader, enc encoding) *utf16Reader {
	r := &utf16Reader{in: in, order: binary.LittleEndian, line: 1}
	if enc == encodingUTF16BE {
		r.order = binary.BigEndian
	}
	return r
}

// Read implements io.Reader. It stops at a line end, so that a line from a pipe does not wait for the next.
func (r *utf16Reader) Read(p []byte) (int, error) {
	for r.err == nil && r.pending.Len() < len(p) {
		var c rune
		if c, r.err = r.next(); r.err != nil {
			break
		}
		r.pending.WriteRune(c)
		if c == '\n' {
			r.line++
			break
		}
	}
	if r.pending.Len() == 0 {
		return 0, r.err
	}
	return r.pending.Read(p)
}

func (r *utf16Reader) next() (rune, error) {
	first, err := r.unit()
	if err != nil || !utf16.IsSurrogate(first) {
		return first, err
	}
	second, err := r.unit()
	if err != nil && !errors.Is(err, io.EOF) {
		return 0, err
	}
	if c := utf16.DecodeRune(first, second); c != utf8.RuneError {
		return c, nil
	}
	return 0, r.halfCharacter()
}

func (r *utf16Reader) unit() (rune, error) {
	b, err := r.in.Peek(2)
	if len(b) == 1 && errors.Is(err, io.EOF) {
		return 0, r.halfCharacter()
	}
	if err != nil {
		return 0, err
	}
	unit := rune(r.order.Uint16(b))
	_, err = r.in.Discard(2)
	return unit, err
}

func (r *utf16Reader) halfCharacter() error {
	return fmt.Errorf("line %d is not valid UTF-16: it has half a character; save the file as UTF-8", r.line)
}
