package broker

import (
	"log/slog"

	"weida/internal/asynclog"
)

// nodeLog decouples a node from Config.Log. The node logs from goroutines that drive consensus and flushes, so a
// handler that blocks would stop replication.
type nodeLog struct {
	handler *asynclog.Handler
	shared  bool // the handler is the command line's, which also gives it the logs of libraries and closes it
}

func newNodeLog(log *slog.Logger) nodeLog {
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	if h, ok := log.Handler().(*asynclog.Handler); ok {
		return nodeLog{handler: h, shared: true}
	}
	return nodeLog{handler: asynclog.NewHandler(log.Handler())}
}

// flush waits a bounded time for the records logged so far.
func (l nodeLog) flush() {
	if !l.shared {
		l.handler.Flush()
	}
}

// close flushes and drops all later records.
func (l nodeLog) close() {
	if !l.shared {
		l.handler.Close()
	}
}
