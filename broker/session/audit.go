package session

import (
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"weida/broker/access"
	"weida/broker/wire"
)

// The audit log of the messaging port has the fields of the admin API's. It records purges, deletions of subscriptions
// and producer ids, backups, restores, and streams that lack a permission.

// limitedPerSecond and limitedBurst limit the lines that any client can cause, so that they cannot displace others.
const (
	limitedPerSecond = 5
	limitedBurst     = 100
)

// backupAuditInterval is how long one line covers the backup reads of a connection.
const backupAuditInterval = time.Hour

// auditLimit limits one class of log lines.
type auditLimit struct {
	rate    *rate.Limiter
	skipped atomic.Uint64 // since the last line
}

func newAuditLimit() *auditLimit {
	return &auditLimit{rate: rate.NewLimiter(limitedPerSecond, limitedBurst)}
}

// allow reports whether a line is to be logged. If lines were skipped before it, it adds their number to attrs.
func (l *auditLimit) allow(attrs []slog.Attr) ([]slog.Attr, bool) {
	if !l.rate.Allow() {
		l.skipped.Add(1)
		return nil, false
	}
	if n := l.skipped.Swap(0); n > 0 {
		attrs = append(attrs, slog.Uint64("skipped", n))
	}
	return attrs, true
}

// auditDenial logs a stream that was refused for lack of a permission.
func (s *session) auditDenial(f wire.Frame, queue string, why *wire.Error) {
	if more, due := s.server.denials.allow(nil); due {
		s.audit(slog.LevelWarn, f, queue, "denied", why, more)
	}
}

// auditChange logs the result of a change to a queue. A redirect is no result: the leader logs the change. Purges are
// always logged, and the changes that any producer or consumer may make up to a limit.
func (s *session) auditChange(f wire.Frame, queue string, err *wire.Error, more ...slog.Attr) {
	due := err == nil || err.To == nil
	if due && f.Type() != wire.TypePurge && f.Type() != wire.TypeCutHistory {
		more, due = s.server.cleanups.allow(more)
	}
	switch {
	case !due:
	case err == nil:
		s.audit(slog.LevelInfo, f, queue, "done", nil, more)
	default:
		s.audit(slog.LevelWarn, f, queue, "failed", err, more)
	}
}

// auditBackup logs that this node serves a read of a backup or restore. One command makes several reads for each queue
// on one connection, so only the first is logged.
func (s *session) auditBackup(f wire.Frame, queue string) {
	verb := "backup"
	if open, ok := f.(*wire.OpenInventory); ok && open.Producer != "" { // it asks what an earlier run has stored
		verb = "restore"
	}
	s.backups.Do(func() { s.audit(slog.LevelInfo, f, queue, "begun", nil, []slog.Attr{slog.String("verb", verb)}) })
}

// requestName names the request of a stream's first frame. The frames that open a stream have many forms, so the
// stream's purpose stands for them.
func requestName(f wire.Frame) string {
	name := f.Type().String()
	if n, _ := needOf(f); n.action != "" && strings.HasPrefix(name, "OPEN_") {
		return string(n.action)
	}
	return name
}

func (s *session) audit(level slog.Level, f wire.Frame, queue, result string, err *wire.Error, more []slog.Attr) {
	who, known := s.server.o.Access.Lookup(s.key)
	switch {
	case s.permit != nil:
		who = s.permit.holder // also if its key was revoked meanwhile
	case !known:
		who = access.Principal{Key: s.key}
	}
	attrs := append([]slog.Attr{
		slog.String("who", who.String()), slog.String("from", s.conn.RemoteAddr().String()),
		slog.String("request", requestName(f)), slog.String("name", queue),
	}, more...)
	attrs = append(attrs, slog.String("result", result))
	if err != nil {
		attrs = append(attrs, slog.String("code", err.Code.String()), slog.String("why", err.Detail))
	}
	s.server.o.Log.LogAttrs(context.Background(), level, "audit", attrs...)
}
