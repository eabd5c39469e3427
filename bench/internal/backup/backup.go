// Package backup is `bench backup`, which measures the speed and the memory of one backup.
//
// One queue with one replica is filled. weida backup and weida restore --verify-only run as separate processes. One
// body is a tenth of the data. Of the rest, 40 % is in bodies of 4 MB, 40 % in bodies of 400 KB, and 20 % in bodies of
// 1 KB.
//
// Peak RSS is the kernel's VmHWM. The node's is reset when the backup begins, and the command's is read every 10 ms.
// The benchmark fails if the file lacks a message, or if a process reaches 256 MiB.
package backup

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"os"
	"path/filepath"
	"time"

	"weida/bench/internal/cluster"
	"weida/bench/internal/load"
	"weida/bench/internal/report"
	"weida/bench/internal/runner"
	"weida/broker/client"
	"weida/fuzz/testbed"
	"weida/fuzz/testbed/usage"
)

// Bench holds the flags of the command, and its results.
type Bench struct {
	size  report.SizeFlag
	weida string

	Backup *oneBackup `json:"backup,omitempty"`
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

// Declare implements runner.Benchmark.
func (o *Bench) Declare(f *runner.Flags) {
	f.Describe("backup", "One backup of a large queue: its speed, and the peak memory of the command and of the node")
	o.size = 10e9
	f.Var(&o.size, "size", "size of all bodies; the disk needs twice as much")
	f.StringVar(&o.weida, "weida", "", "the weida binary to measure; by default it is built")
}

// Measure implements runner.Benchmark.
func (o *Bench) Measure(ctx context.Context, r *runner.Run) error {
	err := runner.NeedSpace(r.Dir, 2*int64(o.size))
	if err == nil && o.weida == "" {
		o.weida, err = testbed.Build(r.Dir)
	}
	if err != nil {
		return err
	}
	spec := cluster.Spec{Queues: 1, Replicas: 1, Configure: cluster.Setting("messageMax", cluster.MessageMax)}
	return cluster.WithTrial(ctx, r, spec, func(t *cluster.Trial) {
		t.Cluster.Bin = o.weida // for Command
		b := new(oneBackup)
		o.Backup = b
		r.Announce("publishing " + o.size.String())
		t.Fill(cluster.QueueName(0), b.messages(int64(o.size)))
		// Writing 5 resets the peak RSS to the current one; see proc_pid_clear_refs(5).
		t.Do(func() error {
			return os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", t.Cluster.Nodes[0].Pid()), []byte("5"), 0)
		})
		r.Announce("backing it up")
		file, began := filepath.Join(t.Cluster.Dir, "file"), time.Now()
		b.BackupRSS = cluster.Get(t, func() (int64, error) { return b.run(ctx, t.Cluster, "backup", "--out", file) })
		b.Speed = report.MegabytesPerSecond(b.Bytes, time.Since(began))
		b.NodeRSS = t.Memory().PeakRSS
		r.Announce("verifying the file")
		b.VerifyRSS = cluster.Get(t, func() (int64, error) { return b.run(ctx, t.Cluster, "restore", "--verify-only", file) })
		peak := max(b.BackupRSS, b.NodeRSS, b.VerifyRSS)
		r.Failure = runner.FailIf(peak >= backupMemoryMax, "a process used %s; the target is under %s", report.MiB(peak),
			report.MiB(backupMemoryMax))
	})
}

// messages yields and counts at least size bytes: one body of a tenth of that, and then rounds of backupMix.
func (b *oneBackup) messages(size int64) iter.Seq[client.Message] {
	return func(yield func(client.Message) bool) {
		bodies := new(load.Bodies)
		send := func(length int64) bool {
			b.Bytes += length
			b.Messages++
			return yield(cluster.Streamed(bodies, length))
		}
		for more := send(size / 10); more && b.Bytes < size; {
			for _, part := range backupMix {
				for i := int64(0); more && i < part.count; i++ {
					more = send(part.size)
				}
			}
		}
	}
}

// run runs a weida command, checks the number of messages that it reports, and returns its peak RSS. The peak is
// sampled, because the one that wait4 returns includes the memory of the parent.
func (b *oneBackup) run(ctx context.Context, n *cluster.Cluster, args ...string) (peak int64, err error) {
	cmd := n.Command(ctx, append(args, "-o", "json")...)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Start(); err != nil {
		return 0, err
	}
	for {
		p, err := usage.Of(cmd.Process.Pid)
		if err != nil { // the process has exited
			break
		}
		peak = max(peak, p.PeakRSS)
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

// WriteText implements report.Printer.
func (o *Bench) WriteText(w io.Writer) {
	b := o.Backup
	fmt.Fprintf(w, "\none backup of %s in %d messages, at %.1f MB/s\n", report.SizeName(b.Bytes), b.Messages, b.Speed)
	fmt.Fprintf(w, "  peak RSS: weida backup %s, the node %s, weida restore --verify-only %s\n", report.MiB(b.BackupRSS),
		report.MiB(b.NodeRSS), report.MiB(b.VerifyRSS))
}
