package main

import (
	"cmp"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"weida/cmd/weida/internal/exit"
	"weida/cmd/weida/internal/verify"
)

func newVerify() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "verify --record FILE",
		Short: "check that the cluster keeps what it confirms, while you cause faults",
		Long: "Publishes at each level of evidence to queues of its own, and consumes from some. Meanwhile, kill nodes,\n" +
			"cut links or pull plugs. After --duration or Ctrl-C, it waits until every node is back, and compares the\n" +
			"queues with its record of each answer.\n\n" +
			"The verdict is passed (status 0), failed (10) or inconclusive (4). A failed check keeps the queues.\n" +
			"The key needs the permissions publish, consume and admin on weida-verify-*.\n" +
			"With the role admin, the run also has queues in pools.",
		Example: "  weida verify --record run1.jsonl\n" +
			"  weida verify --record run1.jsonl --check   # after this machine has lost power too\n" +
			"  weida verify --clean",
		Args: cobra.NoArgs,
	}
	var o verify.Options
	f := cmd.Flags()
	f.StringVar(&o.Record, "record", "", "keep the record in this new `FILE`, on a disk that you trust")
	f.DurationVar(&o.Duration, "duration", 10*time.Minute, "end the load after this `TIME`")
	f.DurationVar(&o.Timeout, "timeout", 10*time.Minute, "after the load, wait this `TIME` for the cluster")
	f.IntVar(&o.Rate, "rate", 0, "publish `N` messages a second; the default is 500, or what fits into --max-bytes")
	size := f.String("size", "256", "`SIZE` of each body, from 200 to 8MiB")
	maxBytes := f.String("max-bytes", "1GiB", "end the load before a node or the record holds this `SIZE`")
	check := f.Bool("check", false, "publish nothing, and judge the record of an earlier run")
	clean := cleanFlag(cmd)
	return runWithOutput(cmd, func(_ []string, asJSON bool) (err error) {
		if *clean {
			return cleanRuns(cmd, verify.Tool)
		}
		var sizeErr error
		o.Size, sizeErr = readSizeFlag[int]("size", *size, verify.SizeMin, verify.SizeMax)
		o.MaxBytes, err = readSizeFlag[int64]("max-bytes", *maxBytes, 1<<20, 1<<50)
		if err := cmp.Or(sizeErr, err, checkVerifyFlags(cmd, o, *check)); err != nil {
			return fmt.Errorf("%w; nothing was done", err)
		}
		run := verify.Run
		if *check {
			run = verify.Check
		}
		ctx, stop := untilHangup(cmd.Context())
		defer stop()
		report, err := run(ctx, remoteOf(cmd), o)
		if err != nil {
			return err
		}
		err = printResult(report, nil, asJSON, func(r *verify.Report) error {
			_, err := fmt.Print(r.Text())
			return err
		})
		if err != nil && !errors.Is(err, syscall.EPIPE) { // without a reader, the status alone tells the verdict
			return err
		}
		return exit.Silent(report.Verdict.Status())
	})
}

func checkVerifyFlags(cmd *cobra.Command, o verify.Options, check bool) error {
	for _, name := range []string{"duration", "rate", "size", "max-bytes"} {
		if check && cmd.Flags().Changed(name) {
			return fmt.Errorf("--check publishes nothing, so it takes no --%s", name)
		}
	}
	switch {
	case o.Record == "":
		return errors.New("--record is missing; name the file for the record of each answer")
	case o.Duration < time.Second:
		return errors.New("--duration has to be at least 1s")
	case o.Timeout <= 0:
		return errors.New("--timeout has to be above 0")
	case cmd.Flags().Changed("rate") && (o.Rate < 1 || o.Rate > 100_000):
		return errors.New("--rate has to be from 1 to 100000")
	}
	return nil
}
