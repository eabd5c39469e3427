package session

import (
	"context"
	"strings"

	"weida/broker/access"
	"weida/broker/queue"
	"weida/broker/queue/engine"
	"weida/broker/wire"
	"weida/internal/host/wait"
)

// restoreProducer begins the producer ids of `weida restore`.
const restoreProducer = "restore-"

// isRestore reports whether a producer is that of `weida restore`.
func (s *session) isRestore(open *wire.OpenProducer) bool {
	return strings.HasPrefix(open.Producer, restoreProducer) && s.IsAdmin()
}

// needsRedeliveryMark reports whether a worker may have seen a message before its first attempt. A restored message
// may have been handled since its backup.
func needsRedeliveryMark(assigned *queue.Effect) bool {
	restored := strings.HasPrefix(assigned.Producer, restoreProducer) || queue.IsRestoredMover(assigned.Producer)
	return assigned.Attempt == 1 && (assigned.Seen || restored)
}

// checkRestored refuses a stream that would publish or deliver before the cluster's restore has ended. An application
// may use an admin's key, so that role does not exempt it.
func (s *session) checkRestored(ctx context.Context, f wire.Frame) *wire.Error {
	switch f := f.(type) {
	case *wire.OpenProducer:
		if s.isRestore(f) {
			return nil
		}
	case *wire.OpenExchange, *wire.OpenConsumer, *wire.OpenReceive, *wire.OpenReader, *wire.OpenLeases:
	default:
		return nil
	}
	if s.isOwn() || !s.server.o.Access.Restoring(ctx) {
		return nil
	}
	return &wire.Error{Code: wire.NotReady, Detail: "The cluster is being restored from a backup"}
}

// findForProducer is locator.find that admits only the restore's own producer while a restore loads the queue's
// history. Any other message would take the offset of a restored one.
func (s *session) findForProducer(ctx context.Context, open *wire.OpenProducer) (
	*engine.Queue, *engine.LeaderTerm, *wire.Error,
) {
	switch {
	case s.isRestore(open):
		return s.server.locator.find(ctx, open.Queue)
	case s.key == access.MoverKey, s.key == access.ExchangeKey: // these keep their messages, and ask again
		return s.findRestoredWithin(ctx, open.Queue, 0)
	}
	return s.findRestoredWithin(ctx, open.Queue, restoreWait)
}

// awaitsRestore reports whether a restore has begun to load the queue since the stream was opened, and is not done.
func (p *producer) awaitsRestore() bool { return !p.restores && p.queue.CheckRestored() != nil }

// awaitRestore waits while awaitsRestore holds. It returns false if the stream has to end first.
func (p *producer) awaitRestore() bool {
	for p.awaitsRestore() {
		if !wait.Sleep(p.reading, historyWait) {
			return false
		}
	}
	return true
}
