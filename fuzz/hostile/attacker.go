package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"sync"
	"time"

	"github.com/quic-go/quic-go"

	"weida/broker/endpoint"
	"weida/broker/wire"
	"weida/fsync"
	"weida/fuzz/testbed"
	"weida/internal/host/wait"
)

// orderEnv names the variable that makes this program an attacker. Its value is an order in JSON.
const orderEnv = "WEIDA_HOSTILE_ORDER"

// attacking is the line that an attacker prints when it has begun.
const attacking = "attacking"

// order tells an attacker what to do.
type order struct {
	Attack string
	Listen string // of the node
	Admin  string // http://HOST:PORT
	Key    string // the node's fingerprint
	Keys   string // directory of attacker.key and stranger.key
	Queue  string // the queue to attack
	Size   int    // how many connections most attacks use; some a multiple
}

// tally is what an attacker did and saw.
type tally struct {
	Did      map[string]uint64 `json:"did"`
	Refusals map[string]uint64 `json:"refusals"` // by name
	Broken   []string          `json:"broken"`   // limits that did not hold
}

func newTally() tally {
	return tally{Did: make(map[string]uint64), Refusals: make(map[string]uint64)}
}

// add adds another pass of the same attack.
func (t *tally) add(u tally) {
	for _, m := range []struct{ to, from map[string]uint64 }{{t.Did, u.Did}, {t.Refusals, u.Refusals}} {
		for k, v := range maps.All(m.from) {
			m.to[k] += v
		}
	}
	t.Broken = append(t.Broken, u.Broken...)
}

// attacker runs one attack, inside the child process.
type attacker struct {
	order
	ctx      context.Context // ends with the attack
	addr     *net.UDPAddr    // of the node
	id       *endpoint.Identity
	stranger *endpoint.Identity // a key that the node does not trust
	trust    *endpoint.Trust
	work     sync.WaitGroup

	mu     sync.Mutex
	tally  tally    // guarded by mu
	closes []func() // guarded by mu; called when the attack ends
}

// attackBy runs an order until in is closed, and writes the tally to out.
func attackBy(text string, in io.Reader, out io.Writer) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	f := &attacker{ctx: ctx, tally: newTally()}
	if err := json.Unmarshal([]byte(text), &f.order); err != nil {
		return err
	}
	a, ok := attackNamed(f.Attack)
	if !ok {
		return fmt.Errorf("unknown attack %q", f.Attack)
	}
	if err := f.arm(); err != nil {
		return err
	}
	a.run(f)
	if _, err := fmt.Fprintln(out, attacking); err != nil {
		return err
	}
	if _, err := io.Copy(io.Discard, in); err != nil {
		return err
	}
	cancel()
	f.mu.Lock()
	closes := f.closes
	f.closes = nil
	f.mu.Unlock()
	for _, c := range closes {
		c()
	}
	f.work.Wait()
	return json.NewEncoder(out).Encode(f.tally)
}

func (f *attacker) arm() error {
	key, err := endpoint.ParseFingerprint(f.Key)
	if err != nil {
		return err
	}
	if f.addr, err = net.ResolveUDPAddr("udp", f.Listen); err != nil {
		return err
	}
	f.trust = endpoint.NewTrust(map[endpoint.Fingerprint]endpoint.Role{key: endpoint.RoleNode})
	if f.id, err = endpoint.LoadOrCreateIdentity(fsync.OS(), f.Keys, "attacker"); err != nil {
		return err
	}
	f.stranger, err = endpoint.LoadOrCreateIdentity(fsync.OS(), f.Keys, "stranger")
	return err
}

// did counts something that the attacker did.
func (f *attacker) did(what string, n int) {
	f.mu.Lock()
	f.tally.Did[what] += uint64(n)
	f.mu.Unlock()
}

// saw counts a refusal.
func (f *attacker) saw(name string) {
	f.mu.Lock()
	f.tally.Refusals[name]++
	f.mu.Unlock()
}

// broken records a limit that the node did not enforce.
func (f *attacker) broken(format string, args ...any) {
	f.mu.Lock()
	if len(f.tally.Broken) < 20 {
		f.tally.Broken = append(f.tally.Broken, fmt.Sprintf(format, args...))
	}
	f.mu.Unlock()
}

// atEnd calls c when the attack ends, or at once if it has ended.
func (f *attacker) atEnd(c func()) {
	f.mu.Lock()
	over := f.ctx.Err() != nil
	if !over {
		f.closes = append(f.closes, c)
	}
	f.mu.Unlock()
	if over {
		c()
	}
}

// each repeats act on n goroutines until the attack ends. It counts each error and continues.
func (f *attacker) each(n int, act func(i int) error) {
	for i := range n {
		f.work.Go(func() {
			for f.ctx.Err() == nil {
				if err := act(i); err != nil && f.ctx.Err() == nil {
					f.failed(err)
					testbed.Sleep(f.ctx, 5*time.Millisecond)
				}
			}
		})
	}
}

// eachConn is each for an act that needs a connection of its own.
func (f *attacker) eachConn(n int, act func(i int, c *endpoint.Conn) error) {
	f.each(n, func(i int) error {
		c, err := f.dial()
		if err != nil {
			return err
		}
		defer c.Close()
		return act(i, c)
	})
}

// hold waits until a connection or the attack ends. It returns nil.
func (f *attacker) hold(c *endpoint.Conn) error {
	wait.For(f.ctx, c.Context().Done())
	return nil
}

// background runs act once on a new goroutine, and counts its error.
func (f *attacker) background(act func() error) {
	f.work.Go(func() {
		if err := act(); err != nil && f.ctx.Err() == nil {
			f.failed(err)
		}
	})
}

// failed counts an error by its cause.
func (f *attacker) failed(err error) {
	var away *endpoint.UnreachableError
	var stream *quic.StreamError
	var transport *quic.TransportError
	var app *quic.ApplicationError
	var limit *quic.StreamLimitReachedError
	var idle *quic.IdleTimeoutError
	switch {
	case errors.As(err, &app) && !app.Remote, errors.As(err, &stream) && !stream.Remote: // its own doing
	case errors.As(err, &away) && away.TurnedAway():
		f.saw("key turned away")
	case errors.As(err, &transport) && transport.Remote && transport.ErrorCode == quic.ConnectionRefused:
		f.saw("connection refused")
	case errors.As(err, &transport) && transport.Remote:
		f.saw(fmt.Sprintf("QUIC %v", transport.ErrorCode))
	case errors.As(err, &app) && app.Remote:
		f.saw(fmt.Sprintf("connection closed with %d %s", app.ErrorCode, app.ErrorMessage))
	case errors.As(err, &stream) && stream.Remote && stream.ErrorCode == 0:
		f.saw("stream closed by the node")
	case errors.As(err, &stream) && stream.Remote:
		f.saw("stream reset: " + named(wire.Code(stream.ErrorCode)))
	case errors.As(err, &limit):
		f.saw("stream limit")
	case errors.As(err, &idle):
		f.saw("silence")
	case errors.Is(err, io.EOF):
		f.saw("stream ended")
	case errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, context.DeadlineExceeded):
		f.saw("no answer in time")
	default:
		f.saw("other: " + clip(err.Error()))
	}
}

func clip(s string) string { return s[:min(len(s), 60)] }

// named formats a code with its number and name.
func named(c wire.Code) string { return fmt.Sprintf("E%d %v", uint64(c), c) }

// dial returns a connection with the trusted key, which ends with the attack.
func (f *attacker) dial() (*endpoint.Conn, error) { return f.dialWith(false) }

func (f *attacker) dialWith(channels bool) (*endpoint.Conn, error) {
	c, err := endpoint.Dial(f.ctx, f.Listen, endpoint.DialOptions{Identity: f.id, Trust: f.trust, Channels: channels})
	if err != nil {
		return nil, err
	}
	f.did("connections", 1)
	f.atEnd(c.Close)
	return c, nil
}

// open opens a stream with frames on it.
func (f *attacker) open(c *endpoint.Conn, frames ...wire.Frame) (*quic.Stream, error) {
	return f.openRaw(c, encode(frames...))
}

func encode(frames ...wire.Frame) (b []byte) {
	for _, x := range frames {
		b = wire.Append(b, x)
	}
	return b
}

func (f *attacker) openRaw(c *endpoint.Conn, b []byte) (*quic.Stream, error) {
	s, err := c.OpenStreamSync(f.ctx)
	if err != nil {
		return nil, err
	}
	f.did("streams", 1)
	_, err = s.Write(b)
	return s, err
}

// read reads frames until the stream ends and counts the refusals. It passes each frame to see, if not nil.
func (f *attacker) read(s *quic.Stream, see func(wire.Frame)) error {
	in := wire.NewReader(s)
	for {
		x, err := in.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		f.refusal(x)
		if see != nil {
			see(x)
		}
	}
}

// confirmations reads a producer's stream to its end, and counts the messages that get evidence.
func (f *attacker) confirmations(s *quic.Stream) (n uint64, err error) {
	err = f.read(s, func(x wire.Frame) {
		if e, ok := x.(*wire.EvidenceFrame); ok {
			n += e.Count
		}
	})
	return n, err
}

func (f *attacker) refusal(x wire.Frame) {
	switch x := x.(type) {
	case *wire.ErrorFrame:
		f.saw(named(x.Code))
	case *wire.Refused:
		f.saw(named(x.Code))
	case *wire.Settled:
		if x.Code != wire.OK {
			f.saw(named(x.Code))
		}
	}
}

// drop resets both directions of a stream.
func drop(s *quic.Stream) {
	s.CancelRead(0)
	s.CancelWrite(0)
}
