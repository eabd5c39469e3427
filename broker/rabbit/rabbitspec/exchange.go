package rabbitspec

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"weida/broker/control"
	"weida/broker/wire/routing"
)

// AlternateExchange is the argument that has an effect on an exchange of any type.
const AlternateExchange = "alternate-exchange"

// StandardType returns the type of one of routing.StandardExchanges, or "" for another name.
func StandardType(name string) control.ExchangeType {
	return control.ExchangeType(routing.StandardExchanges[name])
}

// Exchange is the declare of an exchange.
type Exchange struct {
	Name, Type                    string
	Durable, AutoDelete, Internal bool
	Arguments                     Arguments
}

// HasKnownType reports whether weida has the exchange's type.
func (e Exchange) HasKnownType() bool { return e.Type == DelayedType || routesBy(e.Type) }

// Spec returns the spec of the exchange in the virtual host with a prefix.
func (e Exchange) Spec(prefix string) (control.ExchangeSpec, error) {
	spec := control.ExchangeSpec{
		Type: control.ExchangeType(e.Type), AutoDelete: e.AutoDelete, Transient: !e.Durable, Internal: e.Internal,
	}
	if !e.HasKnownType() {
		return spec, fmt.Errorf("the exchange type %.100q is not supported; use direct, fanout, topic, headers, %s, %s or %s",
			e.Type, DelayedType, control.ExchangeConsistentHash, control.ExchangeModulusHash)
	}
	ignored, err := takeTypeArguments(&spec, e.Arguments.Without(AlternateExchange))
	if err != nil {
		return spec, err
	}
	spec.IgnoredArguments = describeIgnored(ignored)
	switch alternate, stated := e.Arguments.Get(AlternateExchange); {
	case stated && alternate.Kind != String:
		return spec, &ArgumentError{alternate, errNoString.Error()}
	case alternate.Text != "":
		spec.AlternateExchange = prefix + alternate.Text
	}
	return spec, nil
}

// CompareExchange returns the first difference between an exchange and the spec of a declare, or nil.
func CompareExchange(name string, have, want control.ExchangeSpec) error {
	switch {
	case ExchangeTypeOf(&have) != ExchangeTypeOf(&want):
		return differs("exchange", name, "type", ExchangeTypeOf(&have), ExchangeTypeOf(&want))
	case have.Transient && !want.Transient: // a durable exchange serves a client that asks for less
		return differs("exchange", name, "durable", false, true)
	case have.AutoDelete != want.AutoDelete:
		return differs("exchange", name, "auto-delete", have.AutoDelete, want.AutoDelete)
	case have.Internal != want.Internal:
		return differs("exchange", name, "internal", have.Internal, want.Internal)
	case want.AlternateExchange != "" && have.AlternateExchange != want.AlternateExchange:
		return differs("exchange", name, AlternateExchange, cmp.Or(have.AlternateExchange, unset), want.AlternateExchange)
	}
	return nil
}

// Untyped returns the form of a binding's arguments that cluster version 8 stores, in a binding without ends. Only a
// headers exchange has one.
func Untyped(typ control.ExchangeType, arguments Arguments) (b control.Binding, err error) {
	if typ == control.ExchangeHeaders {
		b.Match, b.Headers, err = filter(arguments)
	}
	return b, err
}

// Typed is Untyped for the form that keeps the types. The form of arguments that are not compared is never invalid.
func Typed(typ control.ExchangeType, arguments Arguments) (control.Binding, error) {
	b, err := Untyped(typ, arguments)
	if typ == control.ExchangeHeaders {
		arguments = arguments.Without("x-match")
	}
	if err != nil || len(arguments) == 0 {
		return b, err
	}
	b.Headers, b.Types = make(map[string]string), make(map[string]string)
	for _, a := range arguments {
		if a.Type == routing.String && (!utf8.ValidString(a.Text) || strings.ContainsFunc(a.Text, unicode.IsControl)) {
			a.Text, a.Type = base64.StdEncoding.EncodeToString([]byte(a.Text)), routing.Bytes
		}
		b.Headers[a.Name], b.Types[a.Name] = a.Text, string(a.Type)
	}
	trial := control.Binding{Queue: "any", Headers: b.Headers, Types: b.Types}
	bind := control.Bind{Exchange: "any", Bindings: []control.Binding{trial}}
	if typ != control.ExchangeHeaders && bind.Validate() != nil {
		digest := sha256.Sum256(fmt.Appendf(nil, "%q %q", b.Headers, b.Types)) // fmt sorts the keys
		b.Headers = map[string]string{digestArgument: hex.EncodeToString(digest[:])}
		b.Types = map[string]string{digestArgument: string(routing.String)}
	}
	return b, nil
}

// LacksMatch reports whether the arguments of a binding of a headers exchange leave out x-match. Such a binding is
// stored as exact, so that one with the argument does not replace it.
func LacksMatch(typ control.ExchangeType, arguments Arguments) bool {
	_, stated := arguments.Get("x-match")
	return typ == control.ExchangeHeaders && !stated
}

// WithStatedMatch returns the second form of a binding whose arguments state the default of x-match. That form has
// x-match among its headers, so it is another binding than one without the argument, as in RabbitMQ. Both forms route
// alike, because a binding that matches all headers ignores those that begin with x-.
func WithStatedMatch(b control.Binding, arguments Arguments) (_ control.Binding, differs bool) {
	const match = "x-match"
	if a, _ := arguments.Get(match); a.Text != routing.MatchAll || b.Headers[match] != "" {
		return b, false
	}
	stated, _ := Typed(control.ExchangeDirect, arguments) // only a headers exchange refuses arguments
	if stated.Headers[match] == "" {                      // a digest stands for the arguments
		return b, false
	}
	b.Headers = stated.Headers
	b.Types = stated.Types
	b.Exact = false
	return b, true
}

// digestArgument stands for the arguments of a binding that the registry cannot hold.
const digestArgument = "x-weida-arguments-sha256"

func filter(arguments Arguments) (match string, headers map[string]string, _ error) {
	a, stated := arguments.Get("x-match")
	if stated && !slices.Contains(routing.Matches, a.Text) {
		return "", nil, &ArgumentError{a, "use " + strings.Join(routing.Matches, ", ")}
	}
	if a.Text != routing.MatchAll { // the default
		match = a.Text
	}
	headers = make(map[string]string)
	for _, a := range arguments.Without("x-match") {
		headers[a.Name] = a.Text
	}
	return match, headers, nil
}
