//go:build full

package packaging_test

import (
	"encoding/json"
	"fmt"
	"net/url"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"weida/fuzz/testbed/tier"
)

type alertRule struct{ Alert, Expr string }

func alertRules(t *testing.T) []alertRule {
	t.Helper()
	var file struct{ Groups []struct{ Rules []alertRule } }
	must(t, yaml.Unmarshal([]byte(readFile(t, "monitoring/alerts.yaml")), &file))
	if len(file.Groups) != 1 || len(file.Groups[0].Rules) == 0 {
		t.Fatalf("want one group of rules, got %v", file.Groups)
	}
	return file.Groups[0].Rules
}

// dashboardQueries returns the queries of all panels, with values in place of Grafana's variables.
func dashboardQueries(t *testing.T) (queries []string) {
	t.Helper()
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	must(t, json.Unmarshal([]byte(readFile(t, "monitoring/dashboard.json")), &dashboard))
	variables := strings.NewReplacer("$job", "weida", "$instance", ".*", "$__rate_interval", "5m")
	for _, panel := range dashboard.Panels {
		for _, target := range panel.Targets {
			queries = append(queries, variables.Replace(target.Expr))
		}
	}
	if len(queries) == 0 {
		t.Fatal("the dashboard has no queries")
	}
	return queries
}

func TestAlertRules(t *testing.T) {
	tier.System(t, tier.Root)
	needTools(t, "promtool")
	for _, args := range []string{
		"check config monitoring/prometheus.yaml",
		"check rules monitoring/alerts.yaml",
		"test rules testdata/alerts_test.yaml",
	} {
		if out, err := exec.Command("promtool", strings.Fields(args)...).CombinedOutput(); err != nil {
			t.Errorf("promtool %s: %v\n%s", args, err, out)
		}
	}
}

func TestEveryAlertIsTested(t *testing.T) {
	tests := readFile(t, "testdata/alerts_test.yaml")
	for _, rule := range alertRules(t) {
		if !strings.Contains(tests, fmt.Sprintf(`alertname=%q, alertstate="firing"`, rule.Alert)) {
			t.Errorf("no test makes %s fire", rule.Alert)
		}
	}
}

// prometheus is a server on the workstation.
type prometheus struct{ host *host }

const prometheusAddress = "127.0.0.1:9090" // in the workstation's namespace

// startPrometheus runs Prometheus with the installed configuration, at shorter intervals.
func startPrometheus(t *testing.T, w *host) prometheus {
	t.Helper()
	w.run(t, "cp -R /usr/share/weida/monitoring .")
	config := filepath.Join(w.dir, "monitoring/prometheus.yaml")
	writeFile(t, config, strings.ReplaceAll(readFile(t, config), "_interval: 15s", "_interval: 1s"), 0o600)
	start(t, w.command(t.Context(), "prometheus", "--config.file", config, "--storage.tsdb.path", "series",
		"--web.listen-address", prometheusAddress))
	return prometheus{w}
}

// await waits until a query returns a series.
func (p prometheus) await(t *testing.T, query string) {
	t.Helper()
	eventually(t, func() error {
		body, err := p.host.get("http://" + prometheusAddress + "/api/v1/query?query=" + url.QueryEscape(query))
		if err != nil {
			return err
		}
		var answer struct {
			Data struct{ Result []json.RawMessage }
		}
		must(t, json.Unmarshal([]byte(body), &answer))
		if len(answer.Data.Result) == 0 {
			return fmt.Errorf("%s returns no series", query)
		}
		return nil
	})
}

var metricName = regexp.MustCompile(`\bweida_\w+`)

// Dead letters that wait, notices, stopped bindings, quotas, limits and issuers have series only while they exist.
const (
	makeTrouble = `weida create queue stuck --messages 1 --ttl 1ms --dead-letter-queue missing --wait &&
weida create quota team --match stuck --queues 100 &&
weida client add team --publish stuck --connections 100 &&
weida pub stuck hello --context team/context.yaml &&
weida client add gone --consume-exchange events --admin stuck &&
echo '{kind: Exchange, metadata: {name: events}, spec: {type: fanout, bindings: [{queue: stuck, createdBy: [gone]}]}}' |
weida apply -f - && weida client revoke gone --stop &&
echo '{kind: Issuer, metadata: {name: i}, spec: {url: "https://a.invalid", audience: a, keys: "{\"keys\":[{}]}"}}' |
weida apply -f -`
	endTrouble = "weida delete exchange events --yes && weida purge stuck --yes && " +
		"weida delete queue stuck --wait --yes && weida delete issuer i"
)

// check compares the rules and the dashboard with the metrics of a healthy cluster that holds 100 messages.
func (p prometheus) check(t *testing.T, version string) {
	t.Helper()
	p.await(t, fmt.Sprintf(`count(weida_build_info{job="weida", version=%q}) == 3`, version))
	p.await(t, `sum(weida_queues_messages{state="ready"}) == 100`)
	for _, query := range dashboardQueries(t) {
		p.await(t, query)
	}
	p.host.run(t, makeTrouble)
	for _, rule := range alertRules(t) {
		for _, name := range metricName.FindAllString(rule.Expr, -1) {
			p.await(t, name)
		}
	}
	p.host.run(t, endTrouble)
	p.await(t, `absent(weida_bindings_stopped) and absent(weida_dead_letters_waiting)`)
	p.await(t, `absent(ALERTS{alertstate="firing"})`)

	for _, address := range nodeAddresses {
		scrape, err := p.host.get("http://" + address + ":7444/metrics")
		must(t, err)
		lint := exec.Command("promtool", "check", "metrics")
		lint.Stdin = strings.NewReader(scrape)
		if out, err := lint.CombinedOutput(); err != nil {
			t.Errorf("promtool check metrics of %s: %v\n%s", address, err, out)
		}
	}
}
