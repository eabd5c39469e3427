package document

import (
	"encoding"
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"

	"weida/internal/text/duration"
	"weida/internal/text/input"
)

// scalar stores v in a target that is no collection. It reads the text as it was written, whatever type YAML would
// give it.
func (s Schema) scalar(v Value, target reflect.Value) (any, error) {
	text := v.node.Value // empty for a collection
	// Durations are the only text types in users' documents.
	if into, ok := target.Addr().Interface().(encoding.TextUnmarshaler); ok {
		if into.UnmarshalText([]byte(text)) != nil {
			return nil, v.wrong("a time: " + duration.Syntax)
		}
		if strings.Contains(text, "d") { // older nodes know no days
			return time.Duration(target.Int()).String(), nil
		}
		return text, nil
	}
	switch target.Kind() {
	case reflect.String:
		target.SetString(text)
		return text, checkString(v, target.Type())
	case reflect.Bool:
		b, ok := parseBool(text)
		if !ok {
			return nil, v.wrong("true or false")
		}
		target.SetBool(b)
		return b, nil
	case reflect.Int, reflect.Int64, reflect.Uint64:
		return s.integer(v, target)
	default:
		panic("bug: document: no way to read a " + target.Type().String())
	}
}

func checkString(v Value, t reflect.Type) error {
	n := v.node
	if n.Kind != yaml.ScalarNode {
		return v.wrong("one text")
	}
	// A named string type is an enumeration of words.
	if t != reflect.TypeFor[string]() && (n.Tag == "!!int" || n.Tag == "!!float" || n.Tag == "!!bool") {
		return v.wrong("text")
	}
	if what := pastedCharacter(n.Value); what != "" && n.Style == 0 {
		return v.Errorf(`%s %s; remove it, or put the value in "straight quotes" to keep it`, v.path, what)
	}
	return nil
}

// pastedCharacter describes a character at either end of s that was probably copied from a web page or a word
// processor. Without a check it would silently become part of a name. It returns "" if there is none.
func pastedCharacter(s string) string {
	first, _ := utf8.DecodeRuneInString(s)
	last, _ := utf8.DecodeLastRuneInString(s)
	for _, r := range []rune{first, last} {
		if r > unicode.MaxASCII && unicode.IsSpace(r) || strings.ContainsRune("\u200b\u2060\ufeff", r) {
			return fmt.Sprintf("begins or ends with the invisible character %U", r)
		}
	}
	if strings.ContainsRune("“„‘‚", first) && strings.ContainsRune("”“’‘", last) {
		return "has a typographic quote at each end"
	}
	return ""
}

func parseBool(s string) (value, ok bool) {
	switch strings.ToLower(s) {
	case "true", "yes", "on":
		return true, true
	case "false", "no", "off":
		return false, true
	}
	return false, false
}

func (s Schema) integer(v Value, target reflect.Value) (any, error) {
	key := v.path[strings.LastIndexByte(v.path, '.')+1:]
	parse, allowed := input.ParseUint, "a whole number, 0 or more"
	if slices.Contains(s.Sizes, key) {
		parse, allowed = input.ParseSize, "a number of bytes, as 65536, 64KiB or 2GiB"
	}
	text, negative := v.node.Value, false
	if slices.Contains(s.Signed, key) {
		text, negative = strings.CutPrefix(text, "-")
	}
	n, err := parse(text)
	if err == nil && target.CanInt() && (n > math.MaxInt64 || target.OverflowInt(int64(n))) {
		err = input.ErrTooLarge
	}
	switch {
	case errors.Is(err, input.ErrNotNumber):
		return nil, v.wrong(allowed)
	case err != nil:
		return nil, v.wrong(allowed + "; " + err.Error())
	case target.CanUint():
		target.SetUint(n)
	case negative:
		target.SetInt(-int64(n))
	default:
		target.SetInt(int64(n))
	}
	return target.Interface(), nil
}
