//go:build full

package login

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"weida/broker/api/adminclient"
	"weida/fuzz/testbed/issuer"
	"weida/fuzz/testbed/virtual"
)

func TestLoginsAndKeysHaveMetrics(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		r := start(t)
		r.setIssuer("company", r.provider.Spec(issuer.Rule("sub", "ann", "ops"), issuer.Rule("sub", "tom", "missing")))
		s, err := r.request.session()
		r.Check(err)
		scrape := func(token string) string {
			a, err := s.adminWith(func(context.Context) (string, error) { return token, nil })
			r.Check(err)
			defer a.Close()
			response, _ := a.Do(r.Ctx, adminclient.Request{Path: "/metrics"}) // most tokens are refused
			return string(response.Body)
		}
		good := r.provider.Token(issuer.Claims{"sub": "ann"})
		scrape(issuer.Altered(good))
		for _, claims := range []issuer.Claims{
			{"sub": "eve"}, {"sub": "tom"}, {"sub": "ann", "aud": "other"}, {"sub": "ann", "exp": 1}, {"iss": "nobody"},
		} {
			scrape(r.provider.Token(claims))
		}
		r.provider.SetDown(true)
		time.Sleep(2 * time.Minute)

		text := scrape(good)
		wants := []string{
			`weida_issuer_keys{issuer="company"} 1`, `weida_issuer_keys_failing{issuer="company"} 1`,
			`weida_issuer_logins_total{issuer="",result="invalid"} 1`,
		}
		for result, n := range map[string]int{
			"accepted": 1, "signature": 1, "no_client": 2, "audience": 1, "expired": 1, "invalid": 0,
		} {
			wants = append(wants, fmt.Sprintf(`weida_issuer_logins_total{issuer="company",result=%q} %d`, result, n))
		}
		for _, want := range wants {
			if !strings.Contains(text, "\n"+want+"\n") {
				t.Errorf("the metrics lack %s", want)
			}
		}
		if !strings.Contains(text, `weida_issuer_keys_fetched_timestamp_seconds{issuer="company"} 9`) { // in the year 2000
			t.Error("the metrics lack the time of the last fetch")
		}
	})
}
