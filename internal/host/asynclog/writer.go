package asynclog

import (
	"bytes"
	"fmt"
	"io"
)

// Writer is an io.Writer that writes to another one in the background. Each write is kept or dropped as a whole, so
// it should hold whole lines.
type Writer struct {
	*queue
	next io.Writer
}

// NewWriter returns a writer in front of next.
func NewWriter(next io.Writer) *Writer {
	report := func(dropped uint64) error {
		_, err := fmt.Fprintf(next, "weida: %d lines were dropped because this output was not read\n", dropped)
		return err
	}
	return &Writer{&queue{report: report}, next}
}

// Write implements io.Writer. It never blocks and never fails.
func (w *Writer) Write(p []byte) (int, error) {
	p = bytes.Clone(p)
	w.add(func() error {
		_, err := w.next.Write(p)
		return err
	})
	return len(p), nil
}
