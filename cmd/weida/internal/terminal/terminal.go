// Package terminal asks for confirmation and shows progress, if the process has a terminal.
package terminal

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"weida/broker/api/wording"
	"weida/broker/wire"
	"weida/cmd/weida/internal/exit"
	"weida/internal/host/wait"
)

// Confirm prompts on the terminal unless yes is set.
func Confirm(yes bool, question string) error {
	switch {
	case yes:
		return nil
	case !Is(os.Stdin):
		return errors.New("cannot ask for confirmation without a terminal; nothing was changed; use --yes")
	}
	if answer := ask(question + " [y/N]"); answer != "y" && answer != "yes" {
		return errNotConfirmed
	}
	return nil
}

// Consent prints what a command would destroy or weaken, and asks. It refuses if there is no terminal. Without lines it
// does nothing.
func Consent(lines []string, question string) error {
	for _, line := range lines {
		fmt.Fprintln(os.Stderr, wording.Visible(line))
	}
	if len(lines) > 0 && !Is(os.Stdin) {
		return exit.Errorf(exit.Refused, "this would destroy or weaken something; nothing was changed; if it is meant, "+
			"use --yes [E%d]", wire.NeedsConsent)
	}
	return Confirm(len(lines) == 0, question)
}

var errNotConfirmed = errors.New("not confirmed; nothing was changed")

// Choose prompts on the terminal for one of the choices, which begin with different letters. Any other answer is an
// error.
func Choose(question string, choices ...string) (string, error) {
	answer := ask(fmt.Sprintf("%s [%s/Cancel]", question, strings.Join(choices, "/")))
	for _, choice := range choices {
		if answer != "" && strings.HasPrefix(choice, answer) {
			return choice, nil
		}
	}
	return "", errNotConfirmed
}

// answers is shared by all questions, because it reads ahead.
var answers = sync.OnceValue(func() *bufio.Reader { return bufio.NewReader(os.Stdin) })

// ask returns the answer to a prompt in lower case, or "" if there is no complete line.
func ask(prompt string) string {
	out := os.Stderr
	if tty, err := os.OpenFile("/dev/tty", os.O_WRONLY, 0); err == nil { // standard error may be redirected
		defer func() { _ = tty.Close() }() // a terminal is unbuffered
		out = tty
	}
	fmt.Fprint(out, prompt, " ")
	line, err := answers().ReadString('\n')
	if err != nil {
		return ""
	}
	return strings.ToLower(strings.TrimSpace(line))
}

// Bar is a progress bar. It prints nothing unless standard error is a terminal.
type Bar struct {
	what  string
	total int64 // bytes, 0 if unknown
	Bytes atomic.Int64
	stop  chan struct{}
	ended chan struct{}
}

// Delay is how long work may take without a bar.
const Delay = 500 * time.Millisecond

// NewBar starts a bar for total bytes, or 0 if that is unknown. The caller must call Done.
func NewBar(what string, total int64) *Bar {
	b := &Bar{what: what, total: total, stop: make(chan struct{}), ended: make(chan struct{})}
	if !Is(os.Stderr) {
		close(b.ended)
		return b
	}
	go b.run()
	return b
}

func (b *Bar) run() {
	defer close(b.ended)
	start := time.Now()
	shown := false
	wait.Every(b.stop, Delay/2, func() {
		if time.Since(start) >= Delay {
			b.show(time.Since(start))
			shown = true
		}
	})
	if shown {
		fmt.Fprint(os.Stderr, "\r\x1b[K")
	}
}

func (b *Bar) show(took time.Duration) {
	n := b.Bytes.Load()
	rate := float64(n) / took.Seconds() / (1 << 20)
	if b.total == 0 {
		fmt.Fprintf(os.Stderr, "\r\x1b[K%s %.1f MiB, %.1f MiB/s", b.what, float64(n)/(1<<20), rate)
		return
	}
	const width = 30
	share := min(float64(n)/float64(b.total), 1)
	full := int(share * width)
	fmt.Fprintf(os.Stderr, "\r\x1b[K%s [%-*s] %3.0f %%  %.1f of %.1f MiB, %.1f MiB/s", b.what, width,
		"##############################"[:full], share*100, float64(n)/(1<<20), float64(b.total)/(1<<20), rate)
}

// Count returns a reader that advances the bar. It can seek if r can.
func (b *Bar) Count(r io.Reader) io.Reader {
	c := &counted{r: r, b: b}
	if s, ok := r.(io.Seeker); ok {
		return &seekableCounted{c, s}
	}
	return c
}

type counted struct {
	r io.Reader
	b *Bar
	n int64 // bytes so far
}

func (c *counted) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	c.n += int64(n)
	c.b.Bytes.Add(int64(n))
	return n, err
}

// seekableCounted is rewound when a message is resent after a lost connection.
type seekableCounted struct {
	*counted
	s io.Seeker
}

func (c *seekableCounted) Seek(offset int64, whence int) (int64, error) {
	at, err := c.s.Seek(offset, whence)
	if err == nil && whence == io.SeekStart {
		c.b.Bytes.Add(-c.n)
		c.n = 0
	}
	return at, err
}

// Done erases the bar.
func (b *Bar) Done() {
	close(b.stop)
	<-b.ended
}
