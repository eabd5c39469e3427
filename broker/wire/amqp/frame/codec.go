package frame

import (
	"encoding/binary"
	"unicode/utf8"
)

// MaxShortString is the size of the longest short string, in bytes.
const MaxShortString = 255

// codec encodes or decodes fields, so that one function describes a layout for both directions. After an error in
// decoding, the remaining fields stay zero.
type codec struct {
	buf      []byte // the output, or the rest of the input
	decoding bool
	err      *Error
	values   int // the values of tables and arrays that were decoded
}

func (c *codec) fail(format string, args ...any) {
	if c.err == nil {
		c.err = ConnectionError(SyntaxError, format, args...)
	}
	c.buf = nil
}

// end returns the error of decoding what is named.
func (c *codec) end(what string) error {
	if len(c.buf) > 0 {
		c.fail("%d bytes follow the last field", len(c.buf))
	}
	if c.err == nil {
		return nil
	}
	c.err.Reason = "cannot decode " + what + ": " + c.err.Reason
	return c.err
}

// take consumes n bytes. It returns nil if the input is shorter.
func (c *codec) take(n uint64) []byte {
	if n > uint64(len(c.buf)) {
		c.fail("a field is cut off")
		return nil
	}
	taken := c.buf[:n]
	c.buf = c.buf[n:]
	return taken
}

func (c *codec) readNumber(size int) (n uint64) {
	for _, b := range c.take(uint64(size)) {
		n = n<<8 | uint64(b)
	}
	return n
}

func (c *codec) writeNumber(n uint64, size int) {
	var b [8]byte
	binary.BigEndian.PutUint64(b[:], n)
	c.buf = append(c.buf, b[8-size:]...)
}

func number[T ~uint8 | ~uint16 | ~uint32 | ~uint64](c *codec, v *T, size int) {
	if c.decoding {
		*v = T(c.readNumber(size))
	} else {
		c.writeNumber(uint64(*v), size)
	}
}

func (c *codec) octet(v *uint8)     { number(c, v, 1) }
func (c *codec) short(v *uint16)    { number(c, v, 2) }
func (c *codec) code(v *Code)       { number(c, v, 2) }
func (c *codec) long(v *uint32)     { number(c, v, 4) }
func (c *codec) method(v *MethodID) { number(c, v, 4) }
func (c *codec) longLong(v *uint64) { number(c, v, 8) }

// bits handles up to eight flags in one octet.
func (c *codec) bits(flags ...*bool) {
	var octet uint8
	for i, flag := range flags {
		if *flag {
			octet |= 1 << i
		}
	}
	c.octet(&octet)
	if c.decoding {
		for i, flag := range flags {
			*flag = octet&(1<<i) != 0
		}
	}
}

func (c *codec) shortString(v *string) {
	if c.decoding {
		*v = string(c.take(c.readNumber(1)))
		return
	}
	s := *v
	if len(s) > MaxShortString {
		n := MaxShortString
		for n > MaxShortString-utf8.UTFMax && !utf8.RuneStart(s[n]) {
			n--
		}
		s = s[:n]
	}
	c.buf = append(append(c.buf, byte(len(s))), s...)
}

func (c *codec) longString(v *string) {
	if c.decoding {
		*v = string(c.take(c.readNumber(4)))
		return
	}
	c.writeNumber(uint64(len(*v)), 4)
	c.buf = append(c.buf, *v...)
}

func (c *codec) table(v *Table) {
	if c.decoding {
		*v = c.readTable(1)
	} else {
		c.writeTable(*v)
	}
}
