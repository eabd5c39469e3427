package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"weida/bench/internal/load"
	"weida/broker/client"
)

// backupOptions are the flags of `bench backup`.
type backupOptions struct {
	runOptions
	size  sizeFlag
	weida string
}

// backupMemoryMax is the target for the peak RSS of each process, in bytes.
const backupMemoryMax = 256 << 20

// backupMix is one round of the bodies that fill the queue, 10 MB in all.
var backupMix = []struct{ count, size int64 }{{1, 4e6}, {10, 400e3}, {2000, 1e3}}

// oneBackup is the cost of one backup. Sizes are in bytes.
type oneBackup struct {
	Bytes     int64   `json:"bytes"`
	Messages  int64   `json:"messages"`
	Speed     float64 `json:"mb_per_second"`
	BackupRSS int64   `json:"backup_peak_rss"`
	NodeRSS   int64   `json:"node_peak_rss"`
	VerifyRSS int64   `json:"verify_peak_rss"`
}

func backupCommand() *cobra.Command {
	o := backupOptions{size: 10e9}
	c := &cobra.Command{
		Use:   "backup",
		Short: "One backup of a large queue: its speed, and the peak memory of the command and of the node",
		Args:  cobra.NoArgs,
		RunE:  func(c *cobra.Command, _ []string) error { return runBackup(c, o) },
	}
	c.Flags().Var(&o.size, "size", "size of all bodies; the disk needs twice as much")
	c.Flags().StringVar(&o.weida, "weida", "", "the weida binary to measure; by default it is built")
	o.addFlags(c)
	return c
}

func runBackup(c *cobra.Command, o backupOptions) error {
	r, err := measure("backup", o.dir, 1, 200, func(r *report, dir string) (err error) {
		if err := needSpace(dir, 2*int64(o.size)); err != nil {
			return err
		}
		if o.weida == "" {
			o.weida = filepath.Join(dir, "weida")
			build := exec.CommandContext(c.Context(), "go", "build", "-o", o.weida, "weida/cmd/weida")
			if out, err := build.CombinedOutput(); err != nil {
				return fmt.Errorf("go build: %w: %s", err, out)
			}
		}
		r.Backup, err = benchBackup(c.Context(), c.ErrOrStderr(), filepath.Join(dir, "backup"), o)
		return err
	})
	if err != nil {
		return err
	}
	if err := r.finish(c.OutOrStdout(), o.output, false); err != nil {
		return err
	}
	if peak := max(r.Backup.BackupRSS, r.Backup.NodeRSS, r.Backup.VerifyRSS); peak >= backupMemoryMax {
		return fmt.Errorf("a process used %s; the target is under %s", mib(peak), mib(backupMemoryMax))
	}
	return nil
}

func benchBackup(ctx context.Context, progress io.Writer, dir string, o backupOptions) (_ *oneBackup, err error) {
	n, err := startClusterWith("unlimited", dir, 1, 1, nil)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, n.end()) }()
	contextFile, err := writeContext(n)
	if err != nil {
		return nil, err
	}
	b := new(oneBackup)
	fmt.Fprintf(progress, "bench: publishing %v\n", &o.size)
	if err := b.fill(ctx, n, int64(o.size)); err != nil {
		return nil, err
	}
	// Writing 5 resets the peak RSS to the current one; see proc_pid_clear_refs(5).
	if err := os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", n.procs[0].pid()), []byte("5"), 0); err != nil {
		return nil, err
	}
	fmt.Fprintln(progress, "bench: backing it up")
	file, began := filepath.Join(dir, "file"), time.Now()
	if b.BackupRSS, err = b.run(ctx, o.weida, "backup", "--context", contextFile, "--out", file); err != nil {
		return nil, err
	}
	b.Speed = megabytesPerSecond(b.Bytes, time.Since(began))
	if b.NodeRSS, err = n.maxSize(peakSize); err != nil {
		return nil, err
	}
	fmt.Fprintln(progress, "bench: verifying the file")
	b.VerifyRSS, err = b.run(ctx, o.weida, "restore", "--verify-only", file)
	return b, err
}

// writeContext writes a context file for a cluster of one node, and returns its path.
func writeContext(n *cluster) (string, error) {
	key, err := makeKey(n.dir, nodeName(0))
	if err != nil {
		return "", err
	}
	path := filepath.Join(n.dir, "context.yaml")
	return path, client.ContextFile{
		Addresses: n.dial.Addrs, Nodes: []string{key.Fingerprint().String()}, Admin: "http://" + n.admins[0],
		Keys: keysDir, Name: "client",
	}.Write(path)
}

// fill publishes at least size bytes: one body of a tenth of that, and then rounds of backupMix.
func (b *oneBackup) fill(ctx context.Context, n *cluster, size int64) error {
	c, err := client.Dial(ctx, n.dial)
	if err != nil {
		return err
	}
	defer c.Close()
	p, err := c.Producer(ctx, queueName(0), client.ProducerOptions{Want: wantOf(1)})
	if err != nil {
		return err
	}
	var failure atomic.Pointer[error]
	done := func(r client.Result) {
		if err := checkResult(r, wantOf(1)); err != nil {
			failure.CompareAndSwap(nil, &err)
		}
	}
	bodies := new(load.Bodies)
	send := func(length int64) error {
		b.Bytes, b.Messages = b.Bytes+length, b.Messages+1
		return p.Send(ctx, client.Message{Body: io.LimitReader(bodies, length), Length: length}, done)
	}
	for err = send(size / 10); err == nil && b.Bytes < size && failure.Load() == nil; {
		for _, part := range backupMix {
			for i := int64(0); i < part.count && err == nil; i++ {
				err = send(part.size)
			}
		}
	}
	if err = errors.Join(err, p.Close(ctx)); err == nil && failure.Load() != nil {
		err = *failure.Load()
	}
	return err
}

// run runs a weida command, checks the number of messages that it reports, and returns its peak RSS. The peak is
// sampled, because the one that wait4 returns includes the memory of the parent.
func (b *oneBackup) run(ctx context.Context, weida string, args ...string) (peak int64, err error) {
	cmd := exec.CommandContext(ctx, weida, append(args, "-o", "json")...)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Start(); err != nil {
		return 0, err
	}
	for {
		size, err := peakSize(cmd.Process.Pid)
		if err != nil { // a process that has exited has no memory
			break
		}
		peak = max(peak, size)
		time.Sleep(10 * time.Millisecond)
	}
	if err := cmd.Wait(); err != nil {
		return 0, fmt.Errorf("weida %s: %w: %s", args[0], err, &stderr)
	}
	var result struct{ Messages int64 }
	if err := json.Unmarshal(stdout.Bytes(), &result); err != nil {
		return 0, err
	}
	if result.Messages != b.Messages {
		return 0, fmt.Errorf("weida %s reports %d messages, want %d", args[0], result.Messages, b.Messages)
	}
	return peak, nil
}

func (r *report) backupLines(w io.Writer) {
	if b := r.Backup; b != nil {
		fmt.Fprintf(w, "\none backup of %s in %d messages, at %.1f MB/s\n", sizeName(b.Bytes), b.Messages, b.Speed)
		fmt.Fprintf(w, "  peak RSS: weida backup %s, the node %s, weida restore --verify-only %s\n", mib(b.BackupRSS),
			mib(b.NodeRSS), mib(b.VerifyRSS))
	}
}
