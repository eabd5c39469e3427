package httpapi

import (
	"bytes"
	"encoding"
	"errors"
	"fmt"
	"io"
	"math"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"

	"weida/broker/api/status"
	"weida/broker/control"
	"weida/internal/text/input"
	"weida/internal/text/spelling"
)

// DepthMax limits how deeply a body nests. A resource needs 5 levels.
const DepthMax = 32

// Ignored is the type of a field that only the node sets. Whatever a client sends there is skipped.
type Ignored struct{}

var (
	ignoredType = reflect.TypeFor[Ignored]()
	backoffType = reflect.TypeFor[control.Backoff]()
	errNull     = errors.New("null is not allowed; leave the field out")
	surrogate   = regexp.MustCompile(`^(?i)\\ud[89a-f][0-9a-f]{2}`)

	strict = json.JoinOptions(json.RejectUnknownMembers(true), json.WithUnmarshalers(json.JoinUnmarshalers(
		json.UnmarshalFromFunc(func(dec *jsontext.Decoder, _ *Ignored) error {
			return json.UnmarshalDecode(dec, new(jsontext.Value), json.WithUnmarshalers(nil), jsontext.AllowDuplicateNames(true))
		}),
		json.UnmarshalFromFunc(func(dec *jsontext.Decoder, _ any) error {
			if dec.PeekKind() == 'n' {
				return errNull
			}
			return errors.ErrUnsupported // continue with the default decoding
		}),
		json.UnmarshalFromFunc(unmarshalBackoff),
	)))
)

// unmarshalBackoff reads both forms of a backoff with the options of dec, which Backoff.UnmarshalJSON does not have.
func unmarshalBackoff(dec *jsontext.Decoder, b *control.Backoff) error {
	if dec.PeekKind() == '"' {
		err := json.UnmarshalDecode(dec, &b.Initial)
		b.Max = b.Initial
		return err
	}
	type object control.Backoff
	return json.UnmarshalDecode(dec, (*object)(b))
}

// Unmarshal reads one JSON document into the struct that into points to. It refuses unknown, duplicate and wrongly
// cased fields, null, and invalid Unicode. The error is a *Refusal with the path of the first wrong field. Allocation
// is bounded by the length of body.
func Unmarshal(body []byte, into any) error {
	if err := checkSyntax(body); err != nil {
		return err
	}
	err := json.Unmarshal(body, into, strict)
	if err == nil {
		return nil
	}
	root := reflect.TypeOf(into)
	if e, ok := errors.AsType[*jsontext.SyntacticError](err); ok && errors.Is(err, jsontext.ErrDuplicateName) {
		path, _ := locate(root, e.JSONPointer)
		if outer, _ := locate(root, e.JSONPointer.Parent()); outer == path {
			return WrongField(path, "the value has the wrong type")
		}
		return WrongField(path, "the field appears twice")
	}
	e, ok := errors.AsType[*json.SemanticError](err)
	if !ok {
		return WrongField("", "%s", status.Clip(err.Error()))
	}
	path, t := locate(root, e.JSONPointer)
	switch {
	case errors.Is(err, errNull):
		return WrongField(path, "%v", errNull)
	case errors.Is(err, json.ErrUnknownName):
		return WrongField(path, "unknown field; %s", suggest(root, e.JSONPointer))
	case t.Kind() == reflect.String && (path == "spec.address" || strings.HasPrefix(path, "spec.policy.")):
		return WrongField(path, "a string is expected") // the value may be a password
	case path == "spec.policy", t.Kind() == reflect.Struct && t != backoffType && input.MayHoldSecret(body):
		return WrongField(path, "an object is expected")
	}
	return WrongField(path, "%s", mismatch(t, body[e.ByteOffset:], e.Err))
}

// checkSyntax checks that body is one JSON document in UTF-8, nested at most depthMax deep.
func checkSyntax(body []byte) error {
	at := func(offset int64, format string, args ...any) error {
		before := body[:offset]
		line, column := bytes.Count(before, []byte("\n"))+1, len(before)-bytes.LastIndexByte(before, '\n')
		return WrongField("", "line %d, column %d: %s", line, column, fmt.Sprintf(format, args...))
	}
	for _, mark := range []string{"\uFEFF", "\xff\xfe", "\xfe\xff"} {
		if bytes.HasPrefix(body, []byte(mark)) {
			return at(0, "the body begins with a byte order mark; send UTF-8 without one")
		}
	}
	if !utf8.Valid(body) {
		return WrongField("", "the body is not UTF-8")
	}
	dec := jsontext.NewDecoder(bytes.NewBuffer(body), jsontext.AllowDuplicateNames(true))
	_, err := dec.ReadToken()
	for ; err == nil && dec.StackDepth() > 0; _, err = dec.ReadToken() {
		if dec.StackDepth() > DepthMax {
			return at(dec.InputOffset()-1, "the body nests more than %d deep", DepthMax)
		}
	}
	e, ok := errors.AsType[*jsontext.SyntacticError](err)
	switch {
	case errors.Is(err, io.ErrUnexpectedEOF):
		return at(int64(len(body)), "unexpected end of JSON input")
	case ok && input.MayHoldSecret(body):
		return at(e.ByteOffset, "invalid JSON")
	case ok && surrogate.Match(body[e.ByteOffset:]):
		return at(e.ByteOffset, "the escape %s is half a character", body[e.ByteOffset:][:6])
	case ok && bytes.HasPrefix(body[e.ByteOffset:], []byte(`\`)):
		return at(e.ByteOffset+1, "%v", e.Err) // the character after the backslash is the wrong one
	case ok:
		return at(e.ByteOffset, "%v", e.Err)
	case err != nil:
		return WrongField("", "the body is empty; a resource is expected")
	}
	if rest := bytes.TrimLeft(body[dec.InputOffset():], " \t\r\n"); len(rest) > 0 {
		return at(int64(len(body)-len(rest)), "there is more after the first document; send one resource a request")
	}
	return nil
}

// locate converts a JSON pointer into a value of type t to a field path such as spec.placement.nodes[1]. It also
// returns the type at that path, or that of the enclosing struct if the last name is unknown.
func locate(t reflect.Type, p jsontext.Pointer) (path string, _ reflect.Type) {
	t = indirect(t)
	for name := range p.Tokens() {
		switch t.Kind() {
		case reflect.Slice:
			path, t = path+"["+name+"]", t.Elem()
		case reflect.Map:
			path, t = join(path, name), t.Elem()
		case reflect.Struct:
			path = join(path, name)
			if i, ok := FieldsOf(t)[name]; ok {
				t = indirect(t.Field(i).Type)
			}
		default: // the pointer goes on inside a value of the wrong type
			return path, t
		}
	}
	return path, t
}

// mismatch says why the JSON value at the start of rest cannot be read into type t. cause may be nil.
func mismatch(t reflect.Type, rest []byte, cause error) string {
	token, err := jsontext.NewDecoder(bytes.NewReader(rest)).ReadToken()
	if err != nil {
		return "the value has the wrong type"
	}
	got, kind := status.Clip(token.String()), token.Kind()
	switch kind {
	case '{':
		got = "an object"
	case '[':
		got = "an array"
	case '"':
		got = strconv.Quote(got)
	default:
	}
	want := "a number"
	switch k := t.Kind(); {
	case (t.Implements(marshals) || t == backoffType) && kind == '"':
		return fmt.Sprintf("%.200s", fmt.Sprint(cause))
	case t == backoffType:
		want = `a string such as "5s", or an object with initial and max,`
	case k == reflect.Bool:
		want = "true or false"
	case t.Implements(marshals):
		want = `a string such as "30s" or "5m"`
	case k == reflect.Struct, k == reflect.Map:
		want = "an object"
	case k == reflect.Slice:
		want = "an array"
	case k == reflect.String:
		want = "a string"
	case k == reflect.Int && kind == '0':
		want = fmt.Sprintf("a whole number from %d to %d", math.MinInt, math.MaxInt)
	case k == reflect.Uint64 && kind == '0':
		want = fmt.Sprintf("a whole number from 0 to %d", uint64(math.MaxUint64))
	}
	return want + " is expected, not " + got
}

// suggest proposes what an unknown field was meant to be: a field of that name elsewhere, unless the same object has
// its plural; else the nearest name in that object; else it lists that object's fields.
func suggest(root reflect.Type, unknown jsontext.Pointer) string {
	name := unknown.LastToken()
	path, t := locate(root, unknown.Parent())
	here := slices.DeleteFunc(pathsOf(t, ""), func(p string) bool { return strings.Contains(p, ".") })
	for _, p := range pathsOf(root, "") {
		if strings.EqualFold(p[strings.LastIndexByte(p, '.')+1:], name) && !slices.Contains(here, name+"s") {
			return "did you mean " + p + "?"
		}
	}
	if i := spelling.Nearest(name, here); i >= 0 {
		return "did you mean " + join(path, here[i]) + "?"
	}
	return "known here: " + strings.Join(here, ", ")
}

// pathsOf lists the paths of all fields that a client may set.
func pathsOf(t reflect.Type, under string) (paths []string) {
	if t = indirect(t); t.Kind() != reflect.Struct {
		return nil
	}
	for f := range t.Fields() {
		if f.Type != ignoredType {
			at := join(under, jsonName(f))
			paths = append(append(paths, at), pathsOf(f.Type, at)...)
		}
	}
	return paths
}

// FieldsOf maps the JSON names of a struct's fields to their indexes.
func FieldsOf(t reflect.Type) map[string]int {
	m := make(map[string]int, t.NumField())
	for i := range t.NumField() {
		m[jsonName(t.Field(i))] = i
	}
	delete(m, "-") // the tag of a field without JSON
	return m
}

func jsonName(f reflect.StructField) string {
	name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
	return name
}

func indirect(t reflect.Type) reflect.Type {
	if t.Kind() == reflect.Pointer {
		return t.Elem()
	}
	return t
}

func join(path, name string) string {
	if path == "" {
		return name
	}
	return path + "." + name
}

var marshals = reflect.TypeFor[encoding.TextMarshaler]()
