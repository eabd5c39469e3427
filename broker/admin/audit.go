package admin

import (
	"context"
	"log/slog"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"

	"golang.org/x/time/rate"

	"weida/broker/control"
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

// auditNote is what a route adds to the log line of its request.
type auditNote struct {
	logged    bool // the request is logged even if it is allowed
	unchanged bool // the change was committed and had no effect
	attrs     []slog.Attr
}

// note adds a fact to the request's line in the audit log. The value must hold no secret.
func (c *call) note(key, value string) {
	c.audit.attrs = append(c.audit.attrs, slog.String(key, logged(value)))
}

// noteMutation adds what a mutation asks for. It leaves out a connector's spec, which may hold secrets.
func (c *call) noteMutation(m control.Mutation) {
	c.note("verb", string(m.Verb))
	c.note("kind", string(m.Kind))
	c.note("name", m.Name)
	switch {
	case m.Queue != nil:
		c.note("spec", strings.TrimSpace(string(encode(m.Queue))))
	case m.Client != nil:
		c.note("spec", strings.TrimSpace(string(encode(m.Client))))
	case m.Node != nil:
		c.note("spec", strings.TrimSpace(string(encode(m.Node))))
	}
}

// record logs a request that has ended with a status, or with a refusal if no is not nil.
func (a *auditLog) record(c *call, status int, no *refusal) {
	denied := no != nil && no.code == wire.NotAllowed
	if !denied && !c.audit.logged {
		return
	}
	attrs := append([]slog.Attr{
		slog.String("who", c.caller.who.String()), slog.String("from", c.RemoteAddr),
		slog.String("request", logged(c.Method+" "+c.URL.RequestURI())),
	}, c.audit.attrs...)
	level, result := slog.LevelInfo, "done"
	switch {
	case denied:
		level, result = slog.LevelWarn, "denied"
		skipped, due := a.countDenial(c.caller)
		if !due {
			return
		}
		if skipped > 0 {
			attrs = append(attrs, slog.Uint64("skipped", skipped))
		}
	case no != nil && no.code == wire.MutationIndeterminate:
		level, result = slog.LevelWarn, "indeterminate"
	case no != nil && no.code == wire.NotCommitted:
		level, result = slog.LevelWarn, "not_committed"
	case no != nil || status >= http.StatusBadRequest:
		result = "refused"
	case status == 0:
		level, result = slog.LevelWarn, "interrupted"
	case c.audit.unchanged:
		result = "unchanged"
	}
	attrs = append(attrs, slog.String("result", result))
	if no != nil {
		attrs = append(attrs, slog.String("code", no.code.String()), slog.String("why", logged(no.detail)))
	}
	a.log.LogAttrs(context.Background(), level, "audit", attrs...)
}

// countDenial reports whether a denial is to be logged, and how many before it were not.
func (a *auditLog) countDenial(c caller) (skipped uint64, due bool) {
	a.denied.Add(1)
	d := &a.known
	if c.keys == nil {
		d = &a.unknown
	}
	if !d.limit.Allow() {
		d.skipped.Add(1)
		return 0, false
	}
	return d.skipped.Swap(0), true
}

// audited reports whether a request is logged even if it is allowed: a change, unless it is a dry run or is
// about messages.
func (rt *route) audited(c *call) bool {
	return rt.method != http.MethodGet && rt.path != describePath && !strings.HasPrefix(rt.path, messagesPath) &&
		c.URL.Query().Get("dryRun") != "1"
}

// logged shortens a text of a request for the log, and removes tokens from it.
func logged(s string) string {
	if s = withoutTokens(s); len(s) > loggedMax {
		return strings.ToValidUTF8(s[:loggedMax], "") + "…"
	}
	return s
}

func quoted(name string) string { return strconv.Quote(clip(name)) }
