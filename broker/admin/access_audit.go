package admin

import (
	"cmp"
	"context"
	"log/slog"
	"net/http"
	"regexp"
	"strings"
	"sync/atomic"

	"golang.org/x/time/rate"

	"weida/broker/access"
	"weida/broker/admin/httpapi"
	"weida/broker/admin/httpmsg"
	"weida/broker/control"
	"weida/broker/control/kinds"
	"weida/broker/wire"
)

const (
	// deniedPerSecond and deniedBurst limit the log lines about missing permissions, so that they cannot displace others.
	deniedPerSecond = 5
	deniedBurst     = 100
	// loggedMax limits a logged text of a request, in bytes. An escaped name fits.
	loggedMax = 2048
)

// auditLog logs who asked for each change and with what result, and who was refused for lack of a permission.
type auditLog struct {
	log *slog.Logger
	// Unknown keys have a limit of their own, so that they cannot hide what known ones try.
	known, unknown denials
	denied         atomic.Uint64 // requests in total
}

// denials limits the log lines about one class of callers.
type denials struct {
	limit   *rate.Limiter
	skipped atomic.Uint64 // since the last line
}

func newAuditLog(log *slog.Logger) *auditLog {
	return &auditLog{
		log:     log,
		known:   denials{limit: rate.NewLimiter(deniedPerSecond, deniedBurst)},
		unknown: denials{limit: rate.NewLimiter(deniedPerSecond, deniedBurst)},
	}
}

// noteMutation adds what a mutation asks for. It leaves out a connector's spec, which may hold secrets, and the
// hashes of tokens and passwords, in whose place a user may have written the secret.
func noteMutation(c *httpapi.Call, m control.Mutation) {
	c.Note("verb", string(m.Verb))
	c.Note("kind", string(m.Kind))
	c.Note("name", m.Name)
	if m.Client != nil {
		m.Client = new(redactClient(control.Client{Spec: *m.Client}).Spec)
	}
	if spec := kinds.Spec(&m); spec != nil && !kinds.Of(m.Kind).SecretSpec {
		c.Note("spec", strings.TrimSpace(string(httpapi.Encode(spec))))
	}
}

// auditLine is what the log says of a request of any protocol, apart from its result.
type auditLine struct {
	caller        access.Caller
	from, request string
	httpapi.AuditNote
}

// record logs an HTTP request that has ended with a status, or with a refusal if no is not nil.
func (a *auditLog) record(c *httpapi.Call, status int, no *httpapi.Refusal) {
	if c.Audit.Logged || no != nil && no.Code == wire.NotAllowed {
		a.write(auditLine{c.Caller, c.RemoteAddr, c.Method + " " + c.URL.RequestURI(), c.Audit}, status, no)
	}
}

func (a *auditLog) write(l auditLine, status int, no *httpapi.Refusal) {
	attrs := []slog.Attr{
		slog.String("who", l.caller.Who.String()), slog.String("from", l.from), slog.String("request", logged(l.request)),
	}
	for _, note := range l.Attrs {
		attrs = append(attrs, slog.String(note.Key, logged(note.Value.String())))
	}
	level, result := slog.LevelInfo, "done"
	switch {
	case no != nil && no.Code == wire.NotAllowed:
		level, result = slog.LevelWarn, "denied"
		skipped, due := a.countDenial(l.caller)
		if !due {
			return
		}
		if skipped > 0 {
			attrs = append(attrs, slog.Uint64("skipped", skipped))
		}
	case no != nil && no.Code == wire.MutationIndeterminate:
		level, result = slog.LevelWarn, "indeterminate"
	case no != nil && no.Code == wire.NotCommitted:
		level, result = slog.LevelWarn, "not_committed"
	case no != nil || status >= http.StatusBadRequest:
		result = "refused"
	case status == 0:
		level, result = slog.LevelWarn, "interrupted"
	case l.Unchanged:
		result = "unchanged"
	}
	attrs = append(attrs, slog.String("result", result))
	if no != nil {
		attrs = append(attrs, slog.String("code", no.Code.String()), slog.String("why", logged(cmp.Or(no.Logged, no.Detail))))
	}
	a.log.LogAttrs(context.Background(), level, "audit", attrs...)
}

// countDenial reports whether a denial is to be logged, and how many before it were not.
func (a *auditLog) countDenial(c access.Caller) (skipped uint64, due bool) {
	a.denied.Add(1)
	d := &a.known
	if c.Keys == nil {
		d = &a.unknown
	}
	if !d.limit.Allow() {
		d.skipped.Add(1)
		return 0, false
	}
	return d.skipped.Swap(0), true
}

// consoleHeader marks a request that `weida ui` has passed on. That proxy removes the headers of the browser.
const consoleHeader = "X-Weida-Console"

// noteRoute decides whether a request is logged even if it is allowed. That is a change other than a dry run. Of the
// requests for messages, it is only a publish, a peek or a read from the web page, so that applications do not fill
// the log.
func noteRoute(rt *httpapi.Route, c *httpapi.Call) {
	if !httpmsg.IsRoute(rt) {
		reads := rt.Method == http.MethodGet || rt.Path == describePath || rt.Path == keyWindowPath
		c.Audit.Logged = !reads && c.URL.Query().Get("dryRun") != "1" && c.URL.Query().Get("review") != "1"
		return
	}
	fromPage := c.Header["Sec-Fetch-Site"] != nil || c.Header[consoleHeader] != nil
	if !fromPage || rt.Path != httpmsg.Path && rt.Path != httpmsg.ExchangePath && rt.Path != httpmsg.HistoryPath {
		return
	}
	verb := "publish"
	if rt.Path == httpmsg.HistoryPath {
		verb = "read"
	} else if rt.Method == http.MethodGet {
		verb = "peek"
	}
	c.Audit.Logged = true
	c.Note("verb", verb)
	if rt.Path == httpmsg.ExchangePath {
		c.Note("kind", string(control.KindExchange))
	}
	c.Note("name", c.Name)
}

// logged shortens a text of a request for the log, and removes tokens from it.
func logged(s string) string {
	if s = withoutTokens(s); len(s) > loggedMax {
		return strings.ToValidUTF8(s[:loggedMax], "") + "…"
	}
	return s
}

var tokenPattern = regexp.MustCompile(control.TokenPrefix + `[A-Z2-7]{16,}`)

// jwtPattern also matches a JWT that is cut off.
var jwtPattern = regexp.MustCompile(`eyJ[\w-]{12,}(\.[\w-]*){1,2}`)

// withoutTokens removes the tokens that a caller has put where none belongs, such as the query.
func withoutTokens(text string) string {
	return jwtPattern.ReplaceAllLiteralString(tokenPattern.ReplaceAllLiteralString(text, control.TokenPrefix+"…"), "JWT…")
}
