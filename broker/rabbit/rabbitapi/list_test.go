//go:build full

package rabbitapi_test

import (
	"strings"
	"testing"
)

func TestCostlyOrAmbiguousListIsRefused(t *testing.T) {
	run(t, 1, func(r rig) {
		r.ask("root", kedaRegex("("+strings.Repeat("ab", 500)+"){1000}")).has(400, "costs too much")
		r.ask("root", "GET queues?sort="+strings.Repeat(".", 257)).has(400, "the limit is 256")
		r.ask("root", "GET queues?columns="+strings.Repeat(".", 8193)).has(400, "the limit is 8192")
		r.ask("root", "GET queues?name=a&name=b").has(400, "more than once")
	})
}
