package amqp

import (
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	goamqp "github.com/Azure/go-amqp"
)

// value is an AMQP value as go-amqp decodes it.
type value = any

// The AMQP types that have a text form, apart from the numbers.
const (
	typeString    = "string"
	typeBinary    = "binary"
	typeNull      = "null"
	typeBoolean   = "boolean"
	typeTimestamp = "timestamp"
	typeUUID      = "uuid"
)

// toText returns the text of a simple value and the name of its AMQP type. ok is false for a list, map, array or
// described value. go-amqp decodes a symbol as a string.
func toText(v value) (text, typ string, ok bool) {
	switch v := v.(type) {
	case nil:
		return "", typeNull, true
	case string:
		return v, typeString, true
	case []byte:
		return string(v), typeBinary, true
	case time.Time:
		return timestampText(v), typeTimestamp, true
	case goamqp.UUID:
		return v.String(), typeUUID, true
	case bool:
		typ = typeBoolean
	case uint8:
		typ = "ubyte"
	case uint16:
		typ = "ushort"
	case uint32:
		typ = "uint"
	case uint64:
		typ = "ulong"
	case int8:
		typ = "byte"
	case int16:
		typ = "short"
	case int32:
		typ = "int"
	case int64:
		typ = "long"
	case float32:
		typ = "float"
	case float64:
		typ = "double"
	default:
		return "", "", false
	}
	return fmt.Sprint(v), typ, true
}

// fromText reverses toText.
func fromText(text, typ string) (value, error) {
	switch typ {
	case typeString:
		if !utf8.ValidString(text) {
			return nil, errors.New("it is not UTF-8")
		}
		return text, nil
	case typeBinary:
		return []byte(text), nil
	case typeNull:
		if text != "" {
			return nil, errors.New("it is not empty")
		}
		return goamqp.Null{}, nil
	case typeBoolean:
		return strconv.ParseBool(text)
	case typeTimestamp:
		return parseTimestamp(text)
	case typeUUID:
		b, err := hex.DecodeString(strings.ReplaceAll(text, "-", ""))
		if err != nil || len(b) != len(goamqp.UUID{}) {
			return nil, errors.New("it does not have 32 hexadecimal digits")
		}
		return goamqp.UUID(b), nil
	case "ubyte":
		return parseUnsigned[uint8](text, 8)
	case "ushort":
		return parseUnsigned[uint16](text, 16)
	case "uint":
		return parseUnsigned[uint32](text, 32)
	case "ulong":
		return parseUnsigned[uint64](text, 64)
	case "byte":
		return parseSigned[int8](text, 8)
	case "short":
		return parseSigned[int16](text, 16)
	case "int":
		return parseSigned[int32](text, 32)
	case "long":
		return parseSigned[int64](text, 64)
	case "float":
		f, err := strconv.ParseFloat(text, 32)
		return float32(f), err
	case "double":
		return strconv.ParseFloat(text, 64)
	}
	return nil, errors.New("the type is unknown")
}

// defaultType returns the type of a header that headerTypes does not list.
func defaultType(text string) string {
	if utf8.ValidString(text) {
		return typeString
	}
	return typeBinary
}

func parseUnsigned[T uint8 | uint16 | uint32 | uint64](text string, bits int) (T, error) {
	n, err := strconv.ParseUint(text, 10, bits)
	return T(n), err
}

func parseSigned[T int8 | int16 | int32 | int64](text string, bits int) (T, error) {
	n, err := strconv.ParseInt(text, 10, bits)
	return T(n), err
}

// timestampText returns RFC 3339, or Unix milliseconds for a year that RFC 3339 cannot express.
func timestampText(t time.Time) string {
	if text, err := t.UTC().MarshalText(); err == nil {
		return string(text)
	}
	return strconv.FormatInt(t.UnixMilli(), 10)
}

func parseTimestamp(text string) (time.Time, error) {
	if ms, err := strconv.ParseInt(text, 10, 64); err == nil {
		return time.UnixMilli(ms), nil
	}
	t, err := time.Parse(time.RFC3339Nano, text)
	if err == nil && t.Nanosecond()%int(time.Millisecond) != 0 {
		err = errors.New("it is finer than a millisecond")
	}
	return t, err
}
