package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"weida/bench/internal/load"
	"weida/broker/client"
	"weida/broker/wire"
)

// bodyOptions are the flags of `bench body`.
type bodyOptions struct {
	runOptions
	size     sizeFlag
	replicas int
}

// bodyMax is the largest message that the nodes of `bench body` accept.
const bodyMax = 1 << 40

// oneBody is the cost of publishing one large body and of reading it back.
type oneBody struct {
	Bytes     int64   `json:"bytes"`
	Replicas  int     `json:"replicas"`
	Published float64 `json:"published_mb_per_second"`
	Read      float64 `json:"read_mb_per_second"`
	Work      float64 `json:"cpu_seconds"` // of all nodes while the body was published
	PeakRSS   int64   `json:"peak_rss"`    // bytes, on the largest node
}

func bodyCommand() *cobra.Command {
	o := bodyOptions{size: 1 << 30}
	c := &cobra.Command{
		Use:   "body",
		Short: "One large body: how fast it is published and read back, and the peak memory of a node",
		Args:  cobra.NoArgs,
		RunE:  func(c *cobra.Command, _ []string) error { return runBody(c, o) },
	}
	c.Flags().Var(&o.size, "size", "size of the body, such as 16GiB; each replica needs as much disk")
	c.Flags().IntVar(&o.replicas, "replicas", 3, "replicas of the queue, and number of node processes: 1 or 3")
	o.addFlags(c)
	return c
}

func runBody(c *cobra.Command, o bodyOptions) error {
	switch {
	case o.replicas != 1 && o.replicas != 3:
		return fmt.Errorf("--replicas %d: 1 or 3", o.replicas)
	case o.size <= wire.InlineMax || o.size > bodyMax:
		return fmt.Errorf("--size %v: want more than %s and at most %s", &o.size, sizeName(wire.InlineMax),
			sizeName(bodyMax))
	}
	r, err := measure("body", o.dir, 1, 200, func(r *report, dir string) (err error) {
		if err := needSpace(dir, int64(o.size)*int64(o.replicas)); err != nil {
			return err
		}
		r.Body, err = benchBody(c.Context(), c.ErrOrStderr(), filepath.Join(dir, "body"), o)
		return err
	})
	if err != nil {
		return err
	}
	return r.finish(c.OutOrStdout(), o.output, false)
}

// needSpace returns an error unless dir's file system has the given number of bytes free.
func needSpace(dir string, bytes int64) error {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return fmt.Errorf("statfs %s: %w", dir, err)
	}
	if free := int64(st.Bavail) * st.Bsize; free < bytes {
		return fmt.Errorf("the replicas need %s of disk, and %s are free; name another disk with --dir", mib(bytes),
			mib(free))
	}
	return nil
}

func benchBody(ctx context.Context, progress io.Writer, dir string, o bodyOptions) (_ *oneBody, err error) {
	n, err := startClusterWith("unlimited", dir, 1, o.replicas, nil)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, n.end()) }()
	c, err := client.Dial(ctx, n.dial)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	b := &oneBody{Bytes: int64(o.size), Replicas: o.replicas}
	fmt.Fprintf(progress, "bench: publishing %v\n", &o.size)
	seconds, work, err := n.spent(func() error { return publishBody(ctx, c, queueName(0), b.Bytes, o.replicas) })
	if err != nil {
		return nil, err
	}
	b.Published, b.Work = float64(b.Bytes)/1e6/seconds, work
	fmt.Fprintln(progress, "bench: reading it back")
	began := time.Now()
	if err := consumeBody(ctx, c, queueName(0), b.Bytes); err != nil {
		return nil, err
	}
	b.Read = megabytesPerSecond(b.Bytes, time.Since(began))
	b.PeakRSS, err = n.maxSize(peakSize)
	return b, err
}

// publishBody publishes one incompressible body and waits until it is flushed, on a majority if there are replicas.
func publishBody(ctx context.Context, c *client.Client, queue string, size int64, replicas int) error {
	p, err := c.Producer(ctx, queue, client.ProducerOptions{Want: wantOf(replicas)})
	if err != nil {
		return err
	}
	r, err := p.Publish(ctx, client.Message{Body: io.LimitReader(&load.Bodies{}, size), Length: size})
	if err == nil {
		err = checkResult(r, wantOf(replicas))
	}
	return errors.Join(err, p.Close(ctx))
}

// consumeBody reads one body of the given size, which the client checks against its digest, and accepts the message.
func consumeBody(ctx context.Context, c *client.Client, queue string, size int64) error {
	k, err := c.Consumer(ctx, queue, client.ConsumerOptions{Limit: 1})
	if err != nil {
		return err
	}
	defer k.Close()
	for d, err := range k.Deliveries(ctx) {
		if err != nil {
			return err
		}
		n, err := io.Copy(io.Discard, d.Body())
		if err != nil {
			return err
		}
		if n != size {
			return fmt.Errorf("the body has %d bytes, want %d", n, size)
		}
		if err := d.Accept(ctx); err != nil {
			return err
		}
	}
	_, err = k.Flush(ctx)
	return err
}

func megabytesPerSecond(bytes int64, d time.Duration) float64 {
	return float64(bytes) / 1e6 / d.Seconds()
}

func (r *report) bodyLines(w io.Writer) {
	if b := r.Body; b != nil {
		fmt.Fprintf(w, "\none body of %s on %s\n  published at %.1f MB/s, using %.1f s of CPU on the nodes\n",
			sizeName(b.Bytes), plural(b.Replicas, "replica"), b.Published, b.Work)
		fmt.Fprintf(w, "  read back at %.1f MB/s; peak RSS of a node %s\n", b.Read, mib(b.PeakRSS))
	}
}
