package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
	"time"
)

// runJobs divides n seeds, from first on, among child processes, because a process runs one cluster at a time. The
// first child that fails ends the others.
func runJobs(first uint64, n, jobs int, runs string, out io.Writer) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	ctx, fail := context.WithCancelCause(context.Background())
	defer fail(nil)
	var all sync.WaitGroup
	var printing sync.Mutex
	began := time.Now()
	for j := range jobs {
		from, to := n*j/jobs, n*(j+1)/jobs
		job := exec.CommandContext(ctx, self, "--seed", fmt.Sprint(first+uint64(from)), "--seeds", fmt.Sprint(to-from),
			"--runs", runs)
		all.Go(func() {
			err := eachLine(job, func(line string) {
				printing.Lock()
				defer printing.Unlock()
				fmt.Fprintf(out, "%d | %s\n", j+1, line)
			})
			if err != nil {
				fail(fmt.Errorf("job %d: %w", j+1, err))
			}
		})
	}
	all.Wait()
	if err := context.Cause(ctx); err != nil {
		return err
	}
	fmt.Fprintf(out, "seeds %d to %d broke no rule; wall time %s\n", first, first+uint64(n)-1,
		time.Since(began).Round(time.Second))
	return nil
}

// eachLine runs a process to its end and passes each line of its output to say.
func eachLine(c *exec.Cmd, say func(string)) error {
	printed, err := c.StdoutPipe()
	if err != nil {
		return err
	}
	c.Stderr = c.Stdout
	if err := c.Start(); err != nil {
		return err
	}
	lines := bufio.NewScanner(printed)
	for lines.Scan() {
		say(lines.Text())
	}
	_, err = io.Copy(io.Discard, printed) // the scanner stops at a line that is too long
	return errors.Join(lines.Err(), err, c.Wait())
}
