//go:build full

package clienttest_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"weida/broker/client"
	"weida/broker/endpoint"
	"weida/broker/wire"
	"weida/fuzz/testbed/virtual"
)

// contextFile writes a context file for the node in a directory beside the keys, and returns its path.
func (h *realNode) contextFile() string {
	h.T.Helper()
	dir := filepath.Join(h.Dir, "app")
	path := filepath.Join(dir, "context.yaml")
	file := h.ContextFile()
	file.Keys = ".."
	h.Check(errors.Join(os.MkdirAll(dir, 0o700), file.Write(path)))
	return path
}

func (h *realNode) connect() *client.Client {
	h.T.Helper()
	c, err := client.Connect(h.Ctx, h.contextFile())
	h.Check(err)
	h.T.Cleanup(c.Close)
	return c
}

func publishTo(t *testing.T, c *client.Client, body []byte) {
	t.Helper()
	if r, err := c.Publish(t.Context(), "demo", body); err != nil || r.Evidence != wire.Stored(wire.Flushed) {
		t.Errorf("publish: %+v, %v", r, err)
	}
}

func bodiesLeft(t *testing.T, c *client.Client) (n int) {
	t.Helper()
	for _, err := range c.Peek(t.Context(), "demo", client.PeekOptions{}) {
		must(t, err)
		n++
	}
	return n
}

func TestConnectFindsTheContext(t *testing.T) {
	virtual.Test(t, func(t *testing.T) {
		h := newRealNode(t)
		path := h.contextFile()
		t.Chdir(t.TempDir())
		t.Setenv("WEIDA_CONTEXT", "")
		if _, err := client.Connect(t.Context(), ""); !errors.Is(err, fs.ErrNotExist) ||
			!strings.Contains(err.Error(), "weida-dev") {
			t.Errorf("without a file: %v", err)
		}
		t.Setenv("WEIDA_CONTEXT", path)
		c, err := client.Connect(t.Context(), "")
		h.Check(err)
		defer c.Close()
		publishTo(t, c, nil)
	})
}

func TestConnectNamesTheMistake(t *testing.T) {
	t.Parallel()
	node := "nodes: [" + endpoint.Fingerprint{1}.String() + "]\n"
	for text, says := range map[string]string{
		"adresses: []":                  `did you mean "addresses"?`,
		"nodes: [sha256:00]\nname: a":   "is not a fingerprint",
		node:                            "name is missing",
		node + "name: a":                "names a key that cannot be used",
		"addresses: {a: b}\nname: a\n ": "[1:12] addresses has to be a list",
	} {
		dir := t.TempDir()
		path := filepath.Join(dir, "context.yaml")
		must(t, os.WriteFile(path, []byte(text), 0o600))
		if _, err := client.Connect(t.Context(), path); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%q: %v; want %q", text, err, says)
		}
		if files, err := os.ReadDir(dir); err != nil || len(files) != 1 {
			t.Errorf("%q: the directory has %v, %v", text, files, err)
		}
	}
}

func TestPublishOutcomes(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h := newRealNode(t)
		c := h.connect()
		var all sync.WaitGroup
		for _, size := range []int{0, 1, wire.InlineMax, wire.InlineMax + 1, 2 << 20} {
			all.Go(func() { publishTo(t, c, make([]byte, size)) })
		}
		all.Wait()

		r, err := c.Publish(t.Context(), "nope", nil)
		refusedWith(t, err, wire.UnknownQueue)
		if e, ok := errors.AsType[*client.PublishError](err); !ok || e.Result != r || r.Outcome != client.Refused {
			t.Errorf("to an unknown queue: %+v, %v", r, err)
		}

		h.Restart(0)
		publishTo(t, c, nil)
		if n := bodiesLeft(t, c); n != 6 {
			t.Errorf("the queue has %d messages, want 6", n)
		}
		c.Close()
		if r, err := c.Publish(t.Context(), "demo", nil); err == nil || r.Outcome == client.OK {
			t.Errorf("after Close: %+v, %v", r, err)
		}
	})
}

// A message without an answer is reported as indeterminate, and is not sent again.
func TestPublishWithoutAnswer(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h := newMockCluster(t, 2)
		node := h.nodes[0]
		node.answersWith(func(wire.Frame) wire.Frame {
			return &wire.Opened{Offer: wire.Stored(wire.Flushed), MessageMax: 100, InFlight: 8, InFlightSize: 100}
		})
		c := h.client()
		ended := make(chan error)
		go func() {
			_, err := c.Publish(h.ctx, "demo", []byte("a"))
			ended <- err
		}()
		if f, err := (<-node.opened).in.Next(); err != nil || f.Type() != wire.TypePublish {
			t.Fatalf("the node read %v, %v", f, err)
		}
		node.hangUp()
		err := <-ended
		if e, ok := errors.AsType[*client.PublishError](err); !ok || e.Result.Outcome != client.Indeterminate ||
			!strings.Contains(err.Error(), "may or may not be stored") {
			t.Errorf("got %v", err)
		}
	})
}

func TestWorkSettlesByTheHandlersResult(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		c := newRealNode(t).connect()
		large := bytes.Repeat([]byte("large"), 1<<18)
		for _, body := range [][]byte{[]byte("retry"), []byte("drop."), large} {
			publishTo(t, c, body)
		}
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		defer cancel()
		var seen []string
		err := c.Work(ctx, "demo", func(_ context.Context, job client.Job) error {
			if seen = append(seen, fmt.Sprintf("%.5s %d %d", job.Body, len(job.Body), job.Attempt)); len(seen) == 5 {
				cancel()
			}
			switch {
			case string(job.Body) == "drop.":
				return fmt.Errorf("bad input: %w", client.ErrReject)
			case string(job.Body) == "retry" && job.Attempt < 3:
				return errors.New("not yet")
			}
			return nil
		})
		slices.Sort(seen)
		want := []string{"drop. 5 1", "large 1310720 1", "retry 5 1", "retry 5 2", "retry 5 3"}
		if !errors.Is(err, context.Canceled) || !slices.Equal(seen, want) {
			t.Errorf("handled %q, %v; want %q", seen, err, want)
		}
		if n := bodiesLeft(t, c); n != 0 {
			t.Errorf("%d messages are left", n)
		}
	})
}

func TestWorkOutlastsARestart(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h := newRealNode(t)
		c, other := h.connect(), h.connect()
		refusedWith(t, c.Work(t.Context(), "nope", nil), wire.UnknownQueue)

		bodies, ended := make(chan string, 16), make(chan error, 1)
		go func() {
			ended <- c.Work(t.Context(), "demo", func(_ context.Context, job client.Job) error {
				bodies <- string(job.Body)
				return nil
			})
		}()
		for _, body := range []string{"before", "after"} {
			publishTo(t, other, []byte(body))
			for got := ""; got != body; {
				select {
				case got = <-bodies:
				case err := <-ended:
					t.Fatalf("Work ended with %v", err)
				}
			}
			h.Restart(0)
		}
		c.Close()
		if err := <-ended; !errors.Is(err, client.ErrClosed) {
			t.Errorf("after Close: %v", err)
		}
	})
}

// More queues than Publish keeps producers for all get their message.
func TestPublishToManyQueues(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h := newMockCluster(t, 2)
		node := h.nodes[0]
		node.answersWith(func(wire.Frame) wire.Frame {
			return &wire.Opened{Offer: wire.Stored(wire.Flushed), MessageMax: 100, InFlight: 8, InFlightSize: 100}
		})
		c := h.client()
		for i := range 260 {
			ended := make(chan error)
			go func() {
				_, err := c.Publish(h.ctx, fmt.Sprint("q", i), nil)
				ended <- err
			}()
			s := <-node.opened
			if _, err := s.in.Next(); err != nil {
				t.Fatal(err)
			}
			answer := &wire.EvidenceFrame{First: 1, Count: 1, Evidence: wire.Stored(wire.Flushed), Term: 1}
			if _, err := s.stream.Write(wire.Append(nil, answer)); err != nil {
				t.Fatal(err)
			}
			must(t, <-ended)
			if i < 256 {
				continue
			}
			if f, err := s.in.Next(); err == nil { // the producer is not kept, so its stream ends
				t.Fatalf("queue %d: the node read %v", i, f)
			}
		}
	})
}

func TestContextPathTakesAFolder(t *testing.T) {
	file := filepath.Join(t.TempDir(), "context.yaml")
	if err := (client.ContextFile{}).Write(file); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{filepath.Dir(file), file} {
		if got := client.ContextPath(path); got != file {
			t.Errorf("%s gives %s", path, got)
		}
	}
}
