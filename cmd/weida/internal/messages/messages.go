// Package messages publishes, consumes and peeks for the command line, and prints the results.
package messages

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"weida/broker/api/wording"
	"weida/broker/client"
	"weida/broker/wire"
	"weida/cmd/weida/internal/exit"
	"weida/cmd/weida/internal/remote"
)

// CheckNames rejects a queue name or id that does not fit in a frame. what names the kind of id.
func CheckNames(queue, what, id string) error {
	if n := len(queue); n > wire.QueueMax || n == 0 {
		return fmt.Errorf("the queue name has %d bytes; it must have 1 to %d; nothing was sent", n, wire.QueueMax)
	}
	if n := len(id); n > wire.IDMax {
		return fmt.Errorf("the %s id has %d bytes; the limit is %d; nothing was sent", what, n, wire.IDMax)
	}
	return nil
}

const (
	// messageTimeMax is the longest delay or time to live of a message.
	messageTimeMax = wire.LongTimeMaxMS * time.Millisecond
	// releaseDelayMax is the longest delay of a release.
	releaseDelayMax = wire.DurationMax * time.Millisecond
)

// checkDuration refuses a delay or a time to live that no message can have. unchanged ends the error.
func checkDuration(flag string, d, most time.Duration, unchanged string) error {
	if d < 0 || d > most {
		return fmt.Errorf("--%s %v: must be between 0s and %.0fh (%.0f days); %s", flag, d, most.Hours(), most.Hours()/24,
			unchanged)
	}
	return nil
}

// interruptedAs replaces err after an interrupt with a message that ends in means.
func interruptedAs(ctx context.Context, err error, means string) error {
	if err == nil || ctx.Err() == nil {
		return err
	}
	return errors.New("interrupted before the queue was opened; " + means)
}

// Peek prints messages as sub does, and changes nothing. dir is the directory for their bodies, or "-". Unless search
// is nil, it selects the messages in place of o.
func Peek(ctx context.Context, cluster remote.Cluster, queue string, o client.PeekOptions, search *Search, dir string,
	asJSON bool,
) error {
	if err := CheckNames(queue, "", ""); err != nil {
		return err
	}
	bodies, err := openOutDir(dir, false)
	if err != nil {
		return err
	}
	waits := cluster.AwaitQueue(ctx, queue)
	c, err := cluster.Dial(ctx)
	if err != nil {
		return waits.End(ctx, err)
	}
	defer c.Close()
	out := bufio.NewWriterSize(os.Stdout, 64<<10)
	var damaged error
	list := c.Peek(ctx, queue, o)
	if search != nil {
		_ = waits.End(ctx, nil) // a search may take long to find its first message
		list = search.peek(ctx, c)
	}
	for d, perr := range list {
		if err = wording.AsRead(waits.End(ctx, perr)); err == nil {
			err = write(d, out, bodies, asJSON)
		}
		if e, ok := errors.AsType[*wire.Error](err); ok && perr == nil && e.Code == wire.BodyDamaged {
			damaged = errors.Join(damaged, fmt.Errorf("offset %d: %w", d.Offset, err))
			err = endDamaged(d, e, out, bodies, asJSON)
		}
		if err != nil {
			break
		}
	}
	_ = waits.End(ctx, nil) // in case the queue was empty
	if ctx.Err() != nil {
		err = errors.New("interrupted; nothing was changed")
	}
	return errors.Join(err, damaged, out.Flush())
}

// Request makes one change over the messaging port. A missing answer makes the result indeterminate.
func Request(ctx context.Context, cluster remote.Cluster, queue string, do func(*client.Client) error) error {
	waits := cluster.AwaitQueue(ctx, queue)
	c, err := cluster.Dial(ctx)
	if err != nil {
		return waits.End(ctx, err)
	}
	defer c.Close()
	err = wording.AsRead(waits.End(ctx, do(c)))
	var lost *client.LostError
	var protocol *client.ProtocolError
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return exit.With(exit.Indeterminate, errors.New("interrupted before the answer came; it may or may not have "+
			"been done; check the queue, or retry, which is safe"))
	case errors.As(err, &lost), errors.As(err, &protocol):
		return exit.With(exit.Indeterminate, err)
	}
	return err
}
