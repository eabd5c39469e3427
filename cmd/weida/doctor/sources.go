package doctor

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"weida/broker/admin"
	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/wire"
	"weida/internal/lists"
	"weida/internal/text/input/document"
)

// The admin API's documents. Those that can hold secrets have a redact method.
type (
	versionDoc    struct{ status.Version }
	clusterDoc    struct{ status.ClusterStatus }
	statusDoc     struct{ status.Status }
	factsDoc      struct{ status.Facts }
	nodesDoc      struct{ admin.List[status.Member] }
	poolsDoc      struct{ admin.List[status.Pool] }
	queuesDoc     struct{ admin.List[status.Queue] }
	exchangesDoc  struct{ admin.List[status.Exchange] }
	connectorsDoc struct{ admin.List[status.Connector] }
)

// redacts is a document that can remove its own secrets.
type redacts interface{ redact() }

// policyKnown are the connector policy values that cannot be secret.
var policyKnown = []string{"newline", "length", "true", "false", "begin", "end"}

func (d *connectorsDoc) redact() {
	for i := range d.Items {
		c := &d.Items[i]
		policy := make(map[string]string)
		for k, v := range c.Spec.Policy {
			if k != "framing" && k != "follow" && k != "startAt" {
				policy[redacted] = redacted
				continue
			}
			policy[k] = redacted
			if slices.Contains(policyKnown, v) {
				policy[k] = v
			}
		}
		c.Spec.Policy = policy
		if c.Spec.Protocol != "file" { // there it is a name in a directory; elsewhere it may hold a password
			c.Spec.Address = redacted
		}
		for j := range c.Status.Conditions {
			c.Status.Conditions[j].Message = redacted // it may quote the spec
		}
		if c.Activity != nil {
			redactActivity(c.Activity)
		}
	}
}

// redactActivity removes the texts that may quote a connector's spec or the other broker.
func redactActivity(a *status.ConnectorActivity) {
	if a.Message != "" {
		a.Message = redacted
	}
	if a.Basis != "" {
		a.Basis = redacted
	}
}

func (d *factsDoc) redact() {
	for i := range d.Connectors {
		redactActivity(&d.Connectors[i])
		for j := range d.Failures {
			if d.Failures[j].UID == d.Connectors[i].UID {
				d.Failures[j].Message = redacted
			}
		}
	}
}

func (d *clusterDoc) redact() {
	for i := range d.Notices {
		if strings.HasPrefix(d.Notices[i].Object, "connector/") {
			d.Notices[i].Message = redacted
		}
	}
}

func (d *statusDoc) redact() { d.Alive, d.Ready = redactProblems(d.Alive), redactProblems(d.Ready) }

// redactProblems returns a copy without the texts that may quote a spec, as the conditions of connectors do.
func redactProblems(list []status.Problem) []status.Problem {
	list = slices.Clone(list)
	for i := range list {
		kind, _, _ := strings.Cut(list[i].Object, " ")
		if kind != "queue" && kind != "pool" && list[i].Object != "node" {
			list[i].What = redacted
		}
	}
	return list
}

// asked asks the admin port.
func (b *Bundle) asked(ctx context.Context, method, path string, q url.Values, body []byte) ([]byte, error) {
	if b.Ask == nil {
		return nil, errNone("no admin port is known: name the node file with --config")
	}
	return b.Ask(ctx, method, path, q, body)
}

// askJSON asks the admin port, and decodes the response into doc.
func (b *Bundle) askJSON(ctx context.Context, method, path string, q url.Values, body []byte, doc any) error {
	raw, err := b.asked(ctx, method, path, q, body)
	if err == nil && json.Unmarshal(raw, doc) != nil {
		err = errors.New("this version of weida cannot decode the response")
	}
	return err
}

// ask is a source that is one document of the admin port.
func ask[Doc any](path string) func(context.Context, *Bundle) ([]byte, error) {
	return func(ctx context.Context, b *Bundle) ([]byte, error) {
		var d any = new(Doc)
		if err := b.askJSON(ctx, http.MethodGet, path, nil, nil, d); err != nil {
			return nil, err
		}
		if r, ok := d.(redacts); ok {
			r.redact()
		}
		return tidyJSON(d)
	}
}

// bindings lists the bindings of all exchanges.
func bindings(ctx context.Context, b *Bundle) ([]byte, error) {
	var exchanges exchangesDoc
	if err := b.askJSON(ctx, http.MethodGet, "/v1/exchanges", nil, nil, &exchanges); err != nil {
		return nil, err
	}
	all := []status.BindingStatus{}
	for i := range exchanges.Items {
		list, err := b.bindingsFrom(ctx, exchanges.Items[i].Metadata.Name)
		if err != nil && !adminclient.HasCode(err, wire.NoSuchResource) { // it may have been deleted meanwhile
			return nil, err
		}
		all = append(all, list...)
	}
	return tidyJSON(all)
}

// bindingsFrom reads all pages of an exchange's bindings.
func (b *Bundle) bindingsFrom(ctx context.Context, exchange string) (list []status.BindingStatus, _ error) {
	path, q := adminclient.Path(control.KindExchange, exchange)+"/bindings", url.Values{}
	for {
		var page status.BindingList
		if err := b.askJSON(ctx, http.MethodGet, path, q, nil, &page); err != nil {
			return nil, err
		}
		list = append(list, page.Items...)
		if page.Next == "" || len(page.Items) == 0 {
			return list, nil
		}
		q.Set("after", page.Next)
	}
}

// quorumMax bounds the groups that are described.
const quorumMax = 1000

func quorum(ctx context.Context, b *Bundle) ([]byte, error) {
	var list queuesDoc
	if err := b.askJSON(ctx, http.MethodGet, "/v1/queues", nil, nil, &list); err != nil {
		return nil, err
	}
	groups := []string{status.ControlName}
	for i := range list.Items {
		switch q := &list.Items[i]; {
		case q.Spec.Replicas <= 1 || len(groups) == quorumMax:
		case q.HasGroup():
			groups = append(groups, status.QueueGroup(q.Metadata.Name))
		default:
			groups = lists.AppendNew(groups, status.PoolGroup(q.Spec.Pool))
		}
	}
	body, err := json.Marshal(status.QuorumRequest{Groups: groups})
	if err != nil {
		return nil, err
	}
	var r status.QuorumResponse
	if err := b.askJSON(ctx, http.MethodPost, "/v1/quorum/describe", url.Values{"relay": {"1"}}, body, &r); err != nil {
		return nil, err
	}
	return tidyJSON(&r)
}

// metricLine matches a comment, or a sample with harmless label values.
var metricLine = regexp.MustCompile(`^(# (HELP|TYPE) )?` +
	`(weida|go|process|promhttp)_[a-z0-9_]+(\{([a-z_]+="[^"]*",?)*\})? .*$`)

// metricLabels are the labels to keep.
var metricLabels = map[string]bool{
	"node": true, "version": true, "commit": true, "evidence": true, "code": true, "check": true, "phase": true,
	"state": true, "reason": true, "peer": true, "connection": true, "direction": true, "outcome": true, "le": true,
	"quantile": true, "connector": true,
}

var (
	metricLabel = regexp.MustCompile(`([a-z_]+)="([^"]*)"`)
	metricValue = regexp.MustCompile(`^[A-Za-z0-9_.:+(), -]*$`)
)

func metrics(ctx context.Context, b *Bundle) ([]byte, error) {
	raw, err := b.asked(ctx, http.MethodGet, "/metrics", nil, nil)
	if err != nil {
		return nil, err
	}
	return tellMetrics(string(raw)), nil
}

func tellMetrics(text string) []byte {
	var out bytes.Buffer
	for l := range strings.Lines(text) {
		l = strings.TrimRight(l, "\n")
		fine := metricLine.MatchString(l)
		if strings.HasPrefix(l, "#") {
			l = scrub(l) // a sample is checked instead
		} else if fine {
			at := strings.LastIndexByte(l, ' ') // metricLine has one
			_, labels, _ := strings.Cut(l[:at], "{")
			for _, m := range metricLabel.FindAllStringSubmatch(labels, -1) {
				fine = fine && metricLabels[m[1]] && metricValue.MatchString(m[2])
			}
			fine = fine && metricNumber.MatchString(l[at+1:])
		}
		if fine {
			out.WriteString(l + "\n")
		}
	}
	return out.Bytes()
}

var metricNumber = regexp.MustCompile(`^[-+0-9.eE]+$|^[-+]?Inf$|^NaN$`)

// stackLine is a line of a goroutine profile: a count with addresses, or a frame.
var stackLine = regexp.MustCompile(`^(goroutine profile: total \d+|\d+ @( 0x[0-9a-f]+)*|#\t0x[0-9a-f]+\t.*|)$`)

func goroutines(ctx context.Context, b *Bundle) ([]byte, error) {
	raw, err := b.asked(ctx, http.MethodGet, "/debug/pprof/goroutine", url.Values{"debug": {"1"}}, nil)
	var away *endpoint.UnreachableError
	switch {
	case errors.As(err, &away) || b.Ask == nil:
		return nil, err
	case err != nil:
		return nil, errNone("the node serves no profiles")
	}
	var out bytes.Buffer
	for l := range strings.Lines(string(raw)) {
		if l = strings.TrimRight(l, "\n"); stackLine.MatchString(l) { // labels, which hold values, are not
			out.WriteString(scrub(l) + "\n")
		}
	}
	return out.Bytes(), nil
}

func doctorText(_ context.Context, b *Bundle) ([]byte, error) {
	return []byte(scrub(string(NewReport(withoutQuotes(b.Report.Facts)).Text(120)))), nil
}

func doctorJSON(_ context.Context, b *Bundle) ([]byte, error) {
	return tidyJSON(NewReport(withoutQuotes(b.Report.Facts)))
}

// withoutQuotes removes from the facts any quotes of unknown files.
func withoutQuotes(f *Facts) *Facts {
	c := *f
	if c.Access.Example != "" {
		c.Access.Example = redacted
	}
	if c.Store.Foreign {
		c.Store.Bad = "not a weida data directory"
	}
	c.Builds.Ready = redactProblems(c.Builds.Ready)
	return &c
}

func nodeFile(_ context.Context, b *Bundle) ([]byte, error) {
	if b.Node == nil {
		return nil, errNone("no node file was given; use --config")
	}
	raw, err := document.Marshal(b.Node)
	return []byte(scrub(string(raw))), err
}

// knownName matches the file names that the store and the node create.
var knownName = regexp.MustCompile(`^(LOCK|disk|clean|incarnation|pid|joined|node\.(key|crt)|control|groups|` +
	`quarantine|lost\+found|manifest|hardstate|[0-9a-f-]+(\.(seg|body|snap))?)(\.(tmp|new|old))*$`)

// filesMax bounds the lines about files.
const filesMax = 100_000

func files(_ context.Context, b *Bundle) ([]byte, error) {
	if b.Report.Facts.Remote {
		return nil, errOtherHost
	}
	var out bytes.Buffer
	data, count := b.Report.Facts.Data, 0
	err := filepath.WalkDir(data, func(path string, d fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil {
			info, err = d.Info()
		}
		if errors.Is(err, fs.ErrNotExist) && path != data {
			return nil // a running node creates and removes files
		}
		if err != nil {
			return err
		}
		if count++; count > filesMax {
			out.WriteString("and more\n")
			return filepath.SkipAll
		}
		name, err := filepath.Rel(data, path)
		if err != nil {
			return err
		}
		fmt.Fprintf(&out, "%s %12d  %s  %s\n", info.Mode(), info.Size(), info.ModTime().UTC().Format("2006-01-02T15:04:05Z"),
			knownPath(name))
		return nil
	})
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errNone("there is no data directory yet")
	}
	return out.Bytes(), err
}

// knownPath redacts every path element that the store did not name.
func knownPath(path string) string {
	if path == "." {
		return path
	}
	parts := strings.Split(path, string(filepath.Separator))
	for i, p := range parts {
		if !knownName.MatchString(p) {
			parts[i] = redacted
		}
	}
	return strings.Join(parts, "/")
}
