package load

import (
	"context"
	"encoding/json"
	"errors"
	"io"
)

// Ready is the first value that a driver prints.
type Ready struct {
	Pids    []int  // of the nodes
	Version string // of the broker, if it is not weida
}

// Reply is a value that a driver prints during a pass. The first two have no Result, and mark the start and the end of
// the measured part. The third has the Result.
type Reply struct{ Result *Result }

// Serve prints Ready as JSON, and then runs one pass for each Spec that it reads. It returns at the end of the input,
// which also interrupts a pass.
func Serve(in io.Reader, out io.Writer, c Cluster, queues int, version string) error {
	enc := json.NewEncoder(out)
	if err := enc.Encode(Ready{Pids: c.Pids(), Version: version}); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(context.Background())
	defer cancel(nil)
	specs := make(chan Spec)
	go func() { cancel(readSpecs(ctx, in, specs)) }()
	for {
		select {
		case s := <-specs:
			r, err := Run(ctx, c, queues, s, func() error { return enc.Encode(Reply{}) })
			if err == nil {
				err = enc.Encode(Reply{Result: &r})
			}
			if err != nil {
				return err
			}
		case <-ctx.Done():
			if err := context.Cause(ctx); !errors.Is(err, io.EOF) {
				return err
			}
			return nil
		}
	}
}

func readSpecs(ctx context.Context, in io.Reader, specs chan<- Spec) error {
	for dec := json.NewDecoder(in); ; {
		var s Spec
		if err := dec.Decode(&s); err != nil {
			return err
		}
		select {
		case specs <- s:
		case <-ctx.Done():
			return nil
		}
	}
}
