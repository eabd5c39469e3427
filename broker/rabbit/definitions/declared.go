package definitions

import (
	"bytes"
	"cmp"
	"encoding/json"
	"maps"
	"strings"

	"weida/broker/control"
	"weida/broker/rabbit/rabbitspec"
	"weida/internal/text/input/document"
)

// This file has what RabbitMQ's management API reads back of a queue or an exchange.

// Table is the arguments of a declare, or the definition of a policy.
type Table map[string]json.RawMessage

func tableOf(v document.Value) Table {
	t := make(Table)
	for _, key := range v.Keys() {
		t[key] = json.RawMessage(jsonOf(v.Field(key)))
	}
	return t
}

// TableOf returns the arguments that rabbitspec has made of a spec.
func TableOf(list rabbitspec.Arguments) Table {
	t := make(Table, len(list))
	for _, a := range list {
		t[a.Name] = json.RawMessage(a.Text)
		if a.Kind == rabbitspec.String {
			t[a.Name] = json.RawMessage(quoted(a.Text))
		}
	}
	return t
}

func (t Table) document() document.Value {
	v, _ := document.ReadJSON([]byte(textOf(t)), valuesMax) // a table that nests too deeply counts as empty
	return v
}

// Arguments returns the table as the AMQP listener would get it, in order of name.
func (t Table) Arguments() rabbitspec.Arguments { return argumentsOf(t.document()) }

// text returns the value of a key if that is a string.
func (t Table) text(key string) (text string) {
	_ = json.Unmarshal(t[key], &text) // any other value gives ""
	return text
}

// set also removes a key, for a value that is nil or null.
func (t Table) set(key string, value json.RawMessage) {
	t[key] = value
	if value == nil || string(value) == "null" {
		delete(t, key)
	}
}

func textOf[T any](v T) string {
	var text strings.Builder
	e := json.NewEncoder(&text)
	e.SetEscapeHTML(false)
	_ = e.Encode(v) // every table has valid JSON
	return strings.TrimSpace(text.String())
}

// parseText returns the zero value for a text that is empty, or that somebody has damaged in a manifest.
func parseText[T any](text string) T {
	var v, none T
	if text == "" || json.Unmarshal([]byte(text), &v) != nil {
		return none
	}
	return v
}

// Declared is the field DeclaredArguments of a spec. Without Arguments, only a policy has written it.
type Declared struct {
	Durable    bool  `json:"durable,omitzero"`
	AutoDelete bool  `json:"auto_delete,omitzero"`
	Arguments  Table `json:"arguments,omitzero"`

	// Policy matches an exchange, and has given it the alternate exchange Alternate.
	Policy    string `json:"policy,omitzero"`
	Alternate string `json:"alternate-exchange,omitzero"`
	Exempt    bool   `json:"exempt,omitzero"` // the exchange takes no policy
}

// String returns the text for a spec.
func (d Declared) String() string { return textOf(d) }

// DeclaredQueue returns the declare of a queue. Unless it is recorded, it is made from the spec, without the values of
// defaults and policies.
func DeclaredQueue(q *control.Queue, prefix string) (_ Declared, recorded bool) {
	d := parseText[Declared](q.Spec.DeclaredArguments)
	if d.Arguments != nil {
		return d, true
	}
	d = Declared{
		Durable: q.Spec.Durability == control.Flushed || q.Spec.Stream, AutoDelete: q.Spec.Lifetime.AutoDelete,
		Arguments: make(Table),
	}
	if taken := q.Status.Defaults; taken != nil {
		d.Arguments = TableOf(rabbitspec.StatedArguments(taken.Kept))
	}
	maps.Copy(d.Arguments, effectiveArguments(new(q.OwnSpec()), prefix))
	maps.Copy(d.Arguments, TableOf(rabbitspec.IgnoredRetries(&q.Spec)))
	for name, value := range q.Spec.PolicyRecord().Own {
		d.Arguments.set(name, value)
	}
	return d, false
}

func effectiveArguments(s *control.QueueSpec, prefix string) Table {
	return TableOf(rabbitspec.Arguments{}.AppendQueue(s, prefix))
}

// Beyond returns the values that a queue has beyond its declare, from policies or defaults, with the keys of a policy.
func (d Declared) Beyond(s *control.QueueSpec, prefix string) Table {
	beyond, effective := make(Table), effectiveArguments(s, prefix)
	for _, key := range control.EffectiveKeys {
		if value := effective["x-"+key]; value != nil && !bytes.Equal(value, d.Arguments["x-"+key]) {
			beyond[key] = value
		}
	}
	maps.Copy(beyond, s.PolicyRecord().Definition)
	return beyond
}

// Outdated is rabbitspec.Outdated without the values that a queue had from policies, which no declare states. It
// returns each argument as NAME=VALUE.
func Outdated(before, after *control.QueueSpec) (stated []string) {
	own := before.PolicyRecord().Own
	for _, a := range rabbitspec.Outdated(before, after) {
		value, decided := own[a.Name]
		if !decided || string(value) == a.Text || string(value) == quoted(a.Text) {
			stated = append(stated, a.Name+"="+a.Text)
		}
	}
	return stated
}

// record returns the DeclaredArguments of a queue or an exchange of a file.
func (c *converter) record(subject string, d Declared) string {
	if control.ValidateExchange("any", control.ExchangeSpec{DeclaredArguments: d.String()}) != nil {
		c.note(subject, "its arguments are too long to be read back as they were declared")
		return ""
	}
	return d.String()
}

// DeclaredExchange is DeclaredQueue for an exchange.
func DeclaredExchange(s *control.ExchangeSpec, prefix string) (_ Declared, recorded bool) {
	d := parseText[Declared](s.DeclaredArguments)
	if d.Arguments != nil {
		return d, true
	}
	d.Durable = !s.Transient
	d.AutoDelete = s.AutoDelete
	d.Arguments = TableOf(rabbitspec.ExchangeArguments(s, prefix))
	if d.Alternate != "" && d.Arguments.text(keyAlternate) == d.Alternate {
		delete(d.Arguments, keyAlternate)
	}
	return d, false
}

// Queue returns the declare of a queue.
func (d Declared) Queue() rabbitspec.Queue {
	return rabbitspec.Queue{Durable: d.Durable, AutoDelete: d.AutoDelete, Arguments: d.Arguments.Arguments()}
}

// Target returns the name of the dead-letter queue, the dead-letter exchange or the alternate exchange, or "".
func (d Declared) Target() string {
	t := d.Arguments
	return cmp.Or(t.text(rabbitspec.DeadLetterExchange), t.text(rabbitspec.DeadLetterKey), t.text(keyAlternate))
}

// with returns a copy of the table in which a key has a text.
func (t Table) with(key, text string) Table {
	t = maps.Clone(t)
	t[key] = json.RawMessage(quoted(text))
	return t
}

func (q *queue) declared() Declared {
	return Declared{Durable: q.durable, AutoDelete: q.autoDelete, Arguments: tableOf(q.arguments)}
}

func (e *exchange) declared() Declared {
	return Declared{Durable: e.durable, AutoDelete: e.autoDelete, Arguments: tableOf(e.arguments)}
}
