package runner

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// BuildNATS builds nats-server and JetStream's driver in the run's directory, once. Both come from the module in
// bench/nats.
func (r *Run) BuildNATS(ctx context.Context) error {
	if r.NATS != "" {
		return nil
	}
	source, err := findNATSModule()
	if err != nil {
		return err
	}
	bin := filepath.Join(r.Dir, "bin")
	r.Announce("building nats-server and its client")
	build := exec.CommandContext(ctx, "go", "build", "-o", bin+"/", ".", "github.com/nats-io/nats-server/v2")
	build.Dir = source
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("go build in %s: %w\n%s", source, err, out)
	}
	r.NATS = filepath.Join(bin, "nats")
	return nil
}

// findNATSModule looks for bench/nats in the working directory and above it.
func findNATSModule() (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", err
	}
	for {
		module := filepath.Join(dir, "bench", "nats")
		if _, err := os.Stat(filepath.Join(module, "go.mod")); err == nil {
			return module, nil
		}
		if dir == filepath.Dir(dir) {
			return "", errors.New("--rival nats builds the module in bench/nats; run bench inside weida's repository")
		}
		dir = filepath.Dir(dir)
	}
}

// OnJetStream runs a driver of bench/nats that prints its figures, on new servers.
func OnJetStream[T any](r *Run, kind string, messages int) (figures T, _ error) {
	err := InDir(r.Dir, kind, func(dir string) (err error) {
		var p *Process
		if p, figures, err = StartChild[T](r.NATS, dir, kind, messages); err != nil {
			return err
		}
		return p.Stop()
	})
	return figures, err
}
