//go:build full

package admin_test

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"runtime"
	"strings"
	"testing"

	"weida/broker"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/tests/internal/rig"
	"weida/fuzz/testbed/virtual"
)

// The test is not parallel, because it measures the allocations of the whole process.
func TestCostlyPatternsAreRefusedCheaply(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := rig.StartLevers(t, 1, func(c *broker.Config) { c.RabbitMQAPI = true })
		r.MakeQueue("q", control.QueueSpec{})
		repeated := func(letters int) string { return "(" + strings.Repeat("ab", letters/2) + "){1000}" }
		for name, ask := range map[string]func() string{
			"search": func() string {
				_, err := r.API.Search(r.Ctx, "q", status.SearchQuery{Matches: repeated(3000)})
				return fmt.Sprint(err)
			},
			"list": func() string {
				query := url.Values{"page": {"1"}, "use_regex": {"true"}, "name": {repeated(1000)}}
				req, err := http.NewRequestWithContext(r.Ctx, http.MethodGet,
					fmt.Sprintf("http://%s/api/queues?%s", r.Nodes[0].AdminAddr(), query.Encode()), nil)
				r.Check(err)
				req.SetBasicAuth("guest", "guest")
				res, err := virtual.HTTP(nil).Do(req)
				r.Check(err)
				defer res.Body.Close()
				body, err := io.ReadAll(res.Body)
				r.Check(err)
				return string(body)
			},
		} {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			answer := ask()
			runtime.ReadMemStats(&after)
			if used := after.TotalAlloc - before.TotalAlloc; used > 16<<20 || !strings.Contains(answer, "costs too much") {
				t.Errorf("the %s allocated %d MiB, and got %s", name, used>>20, answer)
			}
		}
	})
}
