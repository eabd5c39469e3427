// Package nodecall carries the calls between nodes whose requests and replies travel as JSON.
//
// A package declares each call once, beside its types and its handler, in a [Table]. It registers that table with the
// [Members] of each node. A call to the node itself is served without the network.
package nodecall

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"weida/broker/wire"
	"weida/raftstore"
)

// replyMax bounds the uncompressed reply of another node, in bytes.
const replyMax = 64 << 20

// ReadTimeout is how long one node may take to answer a call that changes nothing.
const ReadTimeout = 3 * time.Second

// Call is a request of type Q that one node asks of another, which answers with an A.
type Call[Q, A any] struct {
	Name string // never changes once it is released
}

// None is the request or the reply of a call that has none.
type None struct{}

// Table has the calls that a part of type S serves. The zero value is empty.
type Table[S any] struct{ calls []func(*Members, S) }

// handler serves one call on one node.
type handler struct {
	local  any // a func(ctx context.Context, uid uint64, q Q) (A, error)
	remote func(context.Context, request) ([]byte, error)
}

// Declare adds a call to a table. It is for the initializer of a package variable.
func Declare[S, Q, A any](t *Table[S], name string, serve func(S, context.Context, Q) (A, error)) Call[Q, A] {
	return DeclareForGroup(t, name, func(part S, ctx context.Context, _ uint64, q Q) (A, error) {
		return serve(part, ctx, q)
	})
}

// DeclareForGroup is Declare for a call about the group with a uid.
func DeclareForGroup[S, Q, A any](t *Table[S], name string, serve func(S, context.Context, uint64, Q) (A, error),
) Call[Q, A] {
	t.calls = append(t.calls, func(m *Members, part S) {
		if _, taken := m.handlers[name]; taken {
			panic("bug: nodecall: two calls are named " + name)
		}
		local := func(ctx context.Context, uid uint64, q Q) (A, error) { return serve(part, ctx, uid, q) }
		m.handlers[name] = handler{local, func(ctx context.Context, r request) ([]byte, error) {
			q, err := decode[Q](r.body)
			if err != nil {
				return nil, err
			}
			a, err := local(ctx, r.uid, q)
			if refusal, ok := errors.AsType[*wire.Error](err); ok {
				return encodeRefusal(refusal.Code, refusal.Detail)
			} else if err != nil {
				return encodeRefusal(CodeOf(err), err.Error())
			}
			return encodeReply(name, a)
		}}
	})
	return Call[Q, A]{name}
}

// Register makes a node serve the calls of the table with its part. Call it before the node makes or serves any call.
func (t *Table[S]) Register(m *Members, part S) {
	for _, register := range t.calls {
		register(m, part)
	}
}

// On makes the call on a node, which may be this one.
func (c Call[Q, A]) On(ctx context.Context, m *Members, node uint64, q Q) (A, error) {
	return c.ForGroup(ctx, m, node, 0, q)
}

// ForGroup is On for a call about the group with a uid. Another node's refusal is a *wire.Error. After any other error,
// that node may have served the call.
func (c Call[Q, A]) ForGroup(ctx context.Context, m *Members, node, uid uint64, q Q) (a A, _ error) {
	if m.Links == nil && node != m.Number() {
		return a, errors.New("this node has no links to other nodes")
	} else if m.Links == nil || node == uint64(m.Links.Number()) {
		return m.handlers[c.Name].local.(func(context.Context, uint64, Q) (A, error))(ctx, uid, q)
	}
	b, err := encodeRequest(c.Name, uid, q)
	if err != nil {
		return a, err
	}
	if b, err = m.Links.Ask(ctx, raftstore.NodeID(node), b); err != nil {
		return a, err
	}
	z, err := gzip.NewReader(bytes.NewReader(b))
	if err != nil {
		return a, err
	}
	return decodeReply[A](c.Name, io.LimitReader(z, replyMax))
}

// Serve answers another node's call. The reply is compressed, because the facts of many groups are much alike.
func (m *Members) Serve(ctx context.Context, encoded []byte) ([]byte, error) {
	r, err := decodeRequest(encoded)
	if err != nil {
		return nil, fmt.Errorf("decode the admin request: %w", err)
	}
	h, known := m.handlers[r.call]
	if !known {
		return nil, fmt.Errorf("unknown admin request %q", r.call)
	}
	reply, err := h.remote(ctx, r)
	if err != nil {
		return nil, err
	}
	return compress(reply)
}

// CodeOf returns the code for an error of the store or of a node, so that it can be sent to another node.
func CodeOf(err error) wire.Code {
	switch e, coded := errors.AsType[*wire.Error](err); {
	case errors.Is(err, raftstore.ErrChangePending):
		return wire.ChangePending
	case errors.Is(err, raftstore.ErrNoGroup):
		return wire.NoGroup
	case errors.As(err, new(*raftstore.NotLeaderError)):
		return wire.NotLeader
	case errors.As(err, new(*raftstore.ChangeError)):
		return wire.Unsafe
	case coded:
		return e.Code
	}
	return wire.NotCommitted
}

// compressors has writers for reuse, because a new one allocates about 1 MB.
var compressors = sync.Pool{New: func() any {
	z, _ := gzip.NewWriterLevel(nil, gzip.BestSpeed) // the level is valid
	return z
}}

func compress(data []byte) ([]byte, error) {
	z := compressors.Get().(*gzip.Writer)
	defer compressors.Put(z)
	var b bytes.Buffer
	z.Reset(&b)
	_, err := z.Write(data)
	err = errors.Join(err, z.Close())
	return b.Bytes(), err
}
