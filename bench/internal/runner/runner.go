// Package runner makes a command of a benchmark. It has the flags, the directory, the programs and the disks of a run,
// and removes them after an interruption.
package runner

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"weida/bench/internal/report"
	"weida/fuzz/testbed"
)

// Benchmark is one command.
type Benchmark interface {
	// Declare gives the command its help and its own flags.
	Declare(f *Flags)
	// Measure runs while the directory of the run exists.
	Measure(ctx context.Context, r *Run) error
}

// Run is one execution of a benchmark.
type Run struct {
	report.Report
	parent, output string // the flags --dir and --output
	Flags          Flags

	Dir      string // in parent; it exists during the measurement
	Weida    string // the binary of the nodes and of their commands
	nats     string // nats-server, once it is built
	progress io.Writer
}

// NewCommand returns a command that measures b and prints the report, also after a failure if it has figures. Declare
// may replace its RunE.
func NewCommand(b Benchmark) *cobra.Command {
	r := new(Run)
	c := &cobra.Command{Args: cobra.NoArgs}
	c.RunE = func(c *cobra.Command, _ []string) error {
		err := r.Execute(c.Context(), b)
		if len(r.Figures) == 0 {
			return err
		}
		return errors.Join(err, r.Print(c.OutOrStdout(), &r.Report))
	}
	r.Flags = Flags{FlagSet: c.Flags(), Cmd: c, Run: r}
	b.Declare(&r.Flags)
	c.Flags().StringVar(&r.parent, "dir", ".", "directory on the disk to measure; files go into bench-data-* inside it")
	c.Flags().StringVar(&r.Weida, "weida", "", "the weida `PROGRAM` to measure; built from this source tree if empty")
	c.Flags().StringVarP(&r.output, "output", "o", "text", "text or json")
	c.PreRunE = func(c *cobra.Command, _ []string) error {
		r.Bench = c.Name()
		r.progress = c.ErrOrStderr()
		return FailIf(r.output != "text" && r.output != "json", "--output %s: want text or json", r.output)
	}
	return c
}

// Execute measures b in a new directory, and probes the raw disk before and after.
func (r *Run) Execute(ctx context.Context, b Benchmark) (err error) {
	for _, check := range r.Flags.checks {
		if err := check(); err != nil {
			return err
		}
	}
	if r.Dir, r.FileSystem, err = makeDir(r.parent); err != nil {
		return err
	}
	defer removeOnSignal(r.Dir)()
	defer func() { err = errors.Join(err, RemoveAll(r.Dir)) }()
	r.DescribeMachine()
	if r.Weida == "" {
		r.Announce("building weida")
		r.Weida, err = testbed.Build(r.Dir)
	} else {
		r.Commit = "unknown"
		r.Weida, err = FindProgram(r.Weida)
	}
	if err != nil {
		return err
	}
	if r.Before, err = probeDisk(r.Dir); err != nil {
		return err
	}
	failure := b.Measure(ctx, r)
	r.After, err = probeDisk(r.Dir)
	return errors.Join(failure, err)
}

// Announce prints what the run does next.
func (r *Run) Announce(step string) { fmt.Fprintln(r.progress, "bench:", step) }

// Print prints results in the form of --output.
func (r *Run) Print(w io.Writer, results interface{ WriteText(io.Writer) error }) error {
	if r.output == "json" {
		return WriteJSON(w, results)
	}
	return results.WriteText(w)
}

func WriteJSON(w io.Writer, results any) error {
	enc := json.NewEncoder(w)
	enc.SetIndent("", "  ")
	return enc.Encode(results)
}

// FindProgram returns the absolute path of an executable file.
func FindProgram(path string) (string, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return "", err
	}
	return exec.LookPath(path)
}

// NATSServer builds nats-server from the module in bench/nats, once, and returns its path. WEIDA_NATS_SERVER names one
// instead.
func (r *Run) NATSServer(ctx context.Context) (string, error) {
	if path := os.Getenv("WEIDA_NATS_SERVER"); path != "" {
		return path, nil
	}
	if r.nats != "" {
		return r.nats, nil
	}
	root, err := exec.CommandContext(ctx, "go", "list", "-f", "{{.Module.Dir}}", "weida/bench").Output()
	if err != nil {
		return "", fmt.Errorf("nats-server is built from bench/nats, so run bench inside weida's repository: %w", err)
	}
	r.Announce("building nats-server")
	path := filepath.Join(r.Dir, "nats-server")
	build := exec.CommandContext(ctx, "go", "build", "-o", path, "github.com/nats-io/nats-server/v2")
	build.Dir = filepath.Join(strings.TrimSpace(string(root)), "bench", "nats")
	if out, err := build.CombinedOutput(); err != nil {
		return "", fmt.Errorf("go build in %s: %w\n%s", build.Dir, err, out)
	}
	r.nats = path
	return path, nil
}

func FailIf(failed bool, format string, args ...any) error {
	if failed {
		return fmt.Errorf(format, args...)
	}
	return nil
}

// Within names the part of a run that has failed. It returns nil for nil.
func Within(part string, err error) error { return FailIf(err != nil, "%s: %w", part, err) }
