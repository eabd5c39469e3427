package asynclog

import (
	"context"
	"log/slog"
	"time"
)

// Handler is a slog.Handler that passes records to another one in the background. Handlers derived from it share its
// queue. The values of a record's attributes must not change after they were logged.
type Handler struct {
	*queue
	next slog.Handler
}

// NewHandler returns a handler in front of next.
func NewHandler(next slog.Handler) *Handler {
	report := func(dropped uint64) error {
		ctx := context.Background()
		if !next.Enabled(ctx, slog.LevelWarn) {
			return nil
		}
		r := slog.NewRecord(time.Now(), slog.LevelWarn, "log lines were dropped because the log was not read", 0)
		r.AddAttrs(slog.Uint64("number", dropped))
		return next.Handle(ctx, r)
	}
	return &Handler{&queue{report: report}, next}
}

// Enabled implements slog.Handler.
func (h *Handler) Enabled(ctx context.Context, level slog.Level) bool {
	return h.next.Enabled(ctx, level)
}

// Handle implements slog.Handler. It never blocks and never fails.
func (h *Handler) Handle(ctx context.Context, r slog.Record) error {
	r = r.Clone()
	h.add(func() error { return h.next.Handle(ctx, r) })
	return nil
}

// WithAttrs implements slog.Handler.
func (h *Handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return &Handler{h.queue, h.next.WithAttrs(attrs)}
}

// WithGroup implements slog.Handler.
func (h *Handler) WithGroup(name string) slog.Handler {
	return &Handler{h.queue, h.next.WithGroup(name)}
}
