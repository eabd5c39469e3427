package definitions

import (
	"encoding/json"
	"strconv"
	"strings"

	"weida/broker/rabbit/rabbitspec"
	"weida/broker/wire/routing"
	"weida/internal/text/input/document"
)

// argumentOf returns a value of the file as the AMQP listener would get it from an application.
func argumentOf(name string, v document.Value) rabbitspec.Argument {
	text := jsonOf(v)
	a := rabbitspec.Argument{Name: name, Text: text, Shown: text}
	switch v.Kind() {
	case document.String:
		a.Kind, a.Text = rabbitspec.String, v.Text()
	case document.Number: // rabbitspec refuses a fraction
		a.Kind = rabbitspec.Integer
	case document.Boolean:
		a.Kind = rabbitspec.Boolean
	case document.Null:
		a.Text = ""
	default:
	}
	a.Type = typeOf(v)
	return a
}

// typeOf returns the type of a value. The file does not tell a timestamp from an integer, or a decimal from a float.
func typeOf(v document.Value) routing.ValueType {
	switch v.Kind() {
	case document.String:
		return routing.String
	case document.Boolean:
		return routing.Boolean
	case document.List:
		return routing.Array
	case document.Object:
		return routing.Nested
	case document.Null:
		return routing.Void
	default:
	}
	if strings.ContainsAny(v.Text(), ".eE") {
		return routing.Float
	}
	return routing.Integer
}

func argumentsOf(table document.Value) (list rabbitspec.Arguments) {
	for _, name := range table.Keys() {
		list = append(list, argumentOf(name, table.Field(name)))
	}
	return list
}

// jsonOf writes a value as the listener writes the parts of an array or a table.
func jsonOf(v document.Value) string {
	var parts []string
	switch v.Kind() {
	case document.Null:
		return "null"
	case document.String:
		return quoted(v.Text())
	case document.List:
		for _, item := range v.Items() {
			parts = append(parts, jsonOf(item))
		}
		return "[" + strings.Join(parts, ",") + "]"
	case document.Object:
		for _, key := range v.Keys() {
			parts = append(parts, quoted(key)+":"+jsonOf(v.Field(key)))
		}
		return "{" + strings.Join(parts, ",") + "}"
	default:
		if f, err := strconv.ParseFloat(v.Text(), 64); err == nil && strings.ContainsAny(v.Text(), ".eE") {
			return strconv.FormatFloat(f, 'g', -1, 64)
		}
		return v.Text()
	}
}

func quoted(text string) string {
	b, _ := json.Marshal(text) // every string can be encoded
	return string(b)
}
