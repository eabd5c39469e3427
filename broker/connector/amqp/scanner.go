package amqp

import (
	"errors"
	"fmt"

	goamqp "github.com/Azure/go-amqp"
)

// The limits of one message or frame. Both are far above what fits into weida's headers.
const (
	depthMax  = 100
	valuesMax = 1 << 14
)

// The format codes that the package tells apart. The upper four bits of every code say how its value is laid out.
const (
	formatDescribed, formatTrue, formatEmptyList, formatBoolean = 0x00, 0x41, 0x45, 0x56
	formatBinary8, formatBinary32, formatMap8, formatMap32      = 0xa0, 0xb0, 0xc1, 0xd1

	firstFixed, firstVariable, firstCompound, firstArray = 0x40, 0xa0, 0xc0, 0xe0
)

var errMalformed = errors.New("its encoding is malformed")

// unmarshal decodes a message that anybody may have published.
func unmarshal(encoded []byte) (*goamqp.Message, error) {
	s, m := scanner{rest: encoded}, new(goamqp.Message)
	for len(s.rest) > 0 {
		s.value(0)
	}
	if s.err != nil {
		return nil, s.err
	}
	if err := m.UnmarshalBinary(encoded); err != nil {
		return nil, fmt.Errorf("it cannot be decoded: %.200q", err.Error())
	}
	return m, nil
}

// scanner skips encoded values, and refuses those with which go-amqp would end the process. go-amqp recurses without a
// limit, allocates for the elements that a value claims to have, and panics at a map key that Go cannot hash.
//
// Like go-amqp, the scanner follows the count of a list, map or array, and ignores its size.
type scanner struct {
	rest   []byte // empty after an error
	values int
	err    error
}

func (s *scanner) fail(err error) {
	if s.rest = nil; s.err == nil {
		s.err = err
	}
}

func (s *scanner) take(n uint64) (taken []byte) {
	if n > uint64(len(s.rest)) {
		s.fail(errMalformed)
		return nil
	}
	taken, s.rest = s.rest[:n], s.rest[n:]
	return taken
}

func (s *scanner) number(width uint64) (n uint64) {
	for _, b := range s.take(width) {
		n = n<<8 | uint64(b)
	}
	return n
}

func (s *scanner) code() byte { return byte(s.number(1)) }

// length reads a size or count of a value that has no fixed width.
func (s *scanner) length(code byte) uint64 {
	if code&0x10 == 0 {
		return s.number(1)
	}
	return s.number(4)
}

// count reads the start of a list, map or array.
func (s *scanner) count(code byte) uint64 {
	s.length(code)
	return s.length(code)
}

func (s *scanner) value(depth int) { s.content(s.code(), depth) }

// content skips what follows a format code.
func (s *scanner) content(code byte, depth int) {
	switch s.values++; {
	case s.err != nil:
	case depth > depthMax:
		s.fail(fmt.Errorf("its values are nested more than %d deep", depthMax))
	case s.values > valuesMax:
		s.fail(fmt.Errorf("it has more than %d values", valuesMax))
	case code == formatDescribed:
		s.value(depth + 1)
		s.value(depth + 1)
	case code < firstFixed:
		s.fail(errMalformed)
	case code < firstVariable:
		s.take([...]uint64{0, 1, 2, 4, 8, 16}[(code-firstFixed)>>4])
	case code < firstCompound:
		s.take(s.length(code))
	case code == formatMap8 || code == formatMap32:
		s.pairs(s.count(code), depth+1)
	case code < firstArray:
		for n := s.count(code); n > 0 && s.err == nil; n-- {
			s.value(depth + 1)
		}
	default:
		n := s.count(code)
		for element := s.code(); n > 0 && s.err == nil; n-- {
			s.content(element, depth+1)
		}
	}
}

// pairs skips the n keys and values of a map.
func (s *scanner) pairs(n uint64, depth int) {
	if n%2 != 0 {
		s.fail(errMalformed)
	}
	for ; n > 0 && s.err == nil; n -= 2 {
		key := s.code()
		if key == formatDescribed || key == formatEmptyList || key == formatBinary8 || key == formatBinary32 ||
			key >= firstCompound {
			s.fail(errors.New("it has a map key that is binary, a list, a map, an array or a described value"))
		}
		s.content(key, depth)
		s.value(depth)
	}
}

// field returns the encoding of a performative's field, or nil if it has fewer fields.
func field(performative []byte, index uint64) []byte {
	s := scanner{rest: performative}
	s.code()
	s.value(0) // the descriptor
	if list := s.code(); list < firstCompound || s.count(list) <= index {
		return nil
	}
	for range index {
		s.value(0)
	}
	from := s.rest
	s.value(0)
	return from[:len(from)-len(s.rest)]
}

func isTrue(encoded []byte) bool {
	return len(encoded) == 1 && encoded[0] == formatTrue ||
		len(encoded) == 2 && encoded[0] == formatBoolean && encoded[1] != 0
}
