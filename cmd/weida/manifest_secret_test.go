package main

import (
	"fmt"
	"strings"
	"testing"
)

func TestManifestErrorsRepeatNoSecret(t *testing.T) {
	const head = "kind: Connector\nmetadata: {name: c}\n"
	for _, c := range []struct{ text, want string }{
		{head + "spec:\n  address: amqp://me:ZQ@host: x\n", "[4:"},
		{head + "spec:\n  address: \"amqp://me:ZQ@host\n", "[4:12] the file ends too early"},
		{head + "spec:\n  endpoint: amqp://me:ZQ@host\n", `[4:3] unknown field "endpoint"`},
		{head + "spec:\n  password: ZQ\n", `[4:3] unknown field "password"`},
		{head + "spec: {address: 'nats://ZQ@host', queue: [a]}\n", "[3:42] spec.queue has to be one text"},
		{head + "spec: amqp://me:ZQ@host\n", "[3:7] spec has to be fields with values"},
		{head + "spec:\n  policy: pass=ZQ\n", "[4:11] spec.policy has to be fields with values"},
		{head + "spec:\n  policy:\n    password: *ZQ\n", "[5:15]"},
		{head + "spec:\n  policy:\n    password: !ZQ\n", "[5:15]"},
		{head + "spec:\n  policy:\n    password: !a^ZQ\n", "[5:"},
		{head + "spec:\n  policy:\n    password: %ZQ\n", "[5:15]"},
		{head + "spec:\n  policy:\n    password: ZQ\n    password: ZQ\n", `[6:5] mapping key "password" already defined`},
		{head + "spec:\n  policy:\n    password: ZQ\x1b\n", "[5:17]"},
		{head + "spec:\n  policy: {password=ZQ}\n", "[4:12]"},
		{head + "spec:\n  policy: {password: a,ZQ}\n", "[4:24]"},
		{head + "spec:\n  policy: {a=ZQ, a=ZQ}\n", "[4:18]"},
		{head + "spec: {address: amqp://me:a,ZQ@host}\n", "[3:29]"},
		{head + "spec:\n  amqp://me:ZQ@host: x\n", "[4:3]"},
		{"kind: Conector\nspec: {address: amqp://me:ZQ@host\n", "[2:"},
		{"kind: Connector\n  amqp://me:ZQ@host\n", "[1:1] kind"},
		{`{"kind": "Connector", "spec": {"policy": {"password": "ZQ" "user": "me"}}}`, "[1:"},
		{ordersJSON + `{"spec": {"policy": {"password": ZQ}}}`, "[2:34] document 2"},
	} {
		_, err := parseManifests([]byte(c.text))
		text := fmt.Sprint(err)
		if !strings.HasPrefix(text, c.want) || strings.Contains(text, "ZQ") || strings.Contains(text, "'Z'") ||
			strings.ContainsAny(text, "%^") {
			t.Errorf("%q: got %s; want %s", c.text, text, c.want)
		}
	}
}
