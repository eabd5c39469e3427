package cluster

import (
	"log/slog"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"weida/broker/connector"
	"weida/broker/control"
)

// A connector logs linesBurst lines of each kind at once, and then one line per linesInterval.
const (
	linesBurst    = 100
	linesInterval = 10 * time.Second
)

// connectorLog writes a connector's changes of phase and its rejections to the node's log.
type connectorLog struct {
	log                 *slog.Logger
	changes, rejections lineLimit
}

func newConnectorLog(log *slog.Logger, name string) *connectorLog {
	newLimiter := func() *rate.Limiter { return rate.NewLimiter(rate.Every(linesInterval), linesBurst) }
	return &connectorLog{
		log:     log.With("connector", name),
		changes: lineLimit{limiter: newLimiter()}, rejections: lineLimit{limiter: newLimiter()},
	}
}

func (l *connectorLog) changed(s connector.Status) {
	log, ok := l.changes.allow(l.log)
	switch {
	case !ok:
	case s.Done:
		log.Info("connector done")
	case s.Phase == control.Ready:
		log.Info("connector ready")
	default:
		log.Warn("connector stopped", "reason", s.Reason, "err", messageOf(&s))
	}
}

func (l *connectorLog) rejected(where, why string) {
	if log, ok := l.rejections.allow(l.log); ok {
		log.Warn("connector rejected a message", "message", where, "err", why)
	}
}

// lineLimit limits the lines of one kind.
type lineLimit struct {
	limiter *rate.Limiter
	omitted atomic.Uint64 // since the last line
}

// allow reports whether a line may be written. The result adds the number of omitted lines to it.
func (l *lineLimit) allow(log *slog.Logger) (*slog.Logger, bool) {
	if !l.limiter.Allow() {
		l.omitted.Add(1)
		return nil, false
	}
	if n := l.omitted.Swap(0); n > 0 {
		log = log.With("omitted", n)
	}
	return log, true
}
