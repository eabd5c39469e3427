package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"weida/cmd/weida/internal/scratch"
	"weida/cmd/weida/internal/terminal"
	"weida/internal/text/input"
)

// This file has what bench and verify share.

func cleanFlag(cmd *cobra.Command) *bool {
	return cmd.Flags().Bool("clean", false, "only remove the queues that earlier runs have left")
}

// cleanRuns is --clean. It refuses the flags of a run, because the user may expect that run to follow.
func cleanRuns(cmd *cobra.Command, tool string) (err error) {
	cmd.Flags().Visit(func(f *pflag.Flag) {
		if f.Name != "clean" && f.Name != "context" {
			err = fmt.Errorf("--clean removes the queues of all earlier runs, and takes no --%s; nothing was done", f.Name)
		}
	})
	if err != nil {
		return err
	}
	ctx, stop := untilHangup(cmd.Context())
	defer stop()
	run, err := scratch.Connect(ctx, remoteOf(cmd), tool, new(terminal.Progress))
	if err != nil {
		return err
	}
	defer run.Close()
	return run.Clean(ctx)
}

// untilHangup makes the end of the terminal act as Ctrl-C does, unless the command runs under nohup. It also
// lets the command outlive the reader of its output, which Ctrl-C ends too.
func untilHangup(ctx context.Context) (context.Context, context.CancelFunc) {
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	if signal.Ignored(syscall.SIGHUP) {
		return context.WithCancel(ctx)
	}
	return signal.NotifyContext(ctx, syscall.SIGHUP)
}

// readSizeFlag reads a flag's number of bytes.
func readSizeFlag[N int | int64](name, value string, least, most N) (N, error) {
	n, err := input.ParseSize(strings.TrimSpace(value))
	if err != nil || n < uint64(least) || n > uint64(most) {
		return 0, fmt.Errorf("--%s is %q; it has to be a size from %s to %s", name, value, input.SizeName(int64(least)),
			input.SizeName(int64(most)))
	}
	return N(n), nil
}
