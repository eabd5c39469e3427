package definitions

import (
	"fmt"
	"testing"
)

func TestPermissionIn(t *testing.T) {
	// The lists are publish, consume and admin, first for queues and then for exchanges.
	for _, c := range [][5]string{
		{"", ".*", ".*", ".*", "[*@/] [*@/] [*@/] {[*@/] [*@/] [*@/]}"},
		{"a/", "", "^$", "", "[] [] [] {[] [] []}"},
		{"a/", "^$", `^amq\.default$`, "^.+$", "[a/*] [a/*] [] {[] [a/*] []}"},
		{"a/", "^x.y$", "^x", "^x", "[] [a/x*] [a/x.y] {[a/x*] [a/x*] [a/x.y]}"},
		{"a/", ".*", "", ".*", "[] [a/*] [a/*] {[] [] [a/*]}"}, // without write, it may bind nothing
		{"", "", "", `^(amq\.gen.*|jobs.*)$`, "[] [amq.gen*@/ jobs*@/] [] {[] [amq.gen*@/ jobs*@/] []}"},
		{"a/", "", "", "log.*|^x|y.z", "[] [a/log* a/x* a/y.z*] [] {[] [a/log* a/x* a/y.z*] []}"},
		{"", "", "", `^amq\.`, "[] [amq.gen-*@/] [] {[] [amq.*@/] []}"},
	} {
		s, err := PermissionIn(c[0], c[1], c[2], c[3])
		if got := fmt.Sprint(s.Publish, s.Consume, s.Admin, s.Exchanges); err != nil || got != c[4] {
			t.Errorf("%q: got %s, %v", c, got, err)
		}
	}
	for _, read := range []string{
		"jobs$", ".*jobs", `a|\.b`, "^(?!secret)", `^a\*`, "^a/b", "^a[0-9]+$", "(?i)^a", `^a\x00`,
	} {
		if _, err := PermissionIn("", "", "", read); err == nil {
			t.Errorf("%s is taken", read)
		}
	}
}
