package operations

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"weida/broker/admin"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/raftstore"
)

// replyMax bounds the uncompressed reply of another node, in bytes.
const replyMax = 64 << 20

// nodeCall is a request of type Q that one node asks of another, which answers with an A. Both travel as JSON.
type nodeCall[Q, A any] struct {
	name  string // never changes once it is released
	serve func(o *Node, ctx context.Context, uid uint64, q Q) (A, error)
}

// none is the request or the reply of a call that has none.
type none struct{}

// handlers has the function that decodes and serves each declared call, by its name.
var handlers = make(map[string]func(*Node, context.Context, request) ([]byte, error))

// declare makes nodes serve a call. It is for the initializer of a package variable.
func declare[Q, A any](c nodeCall[Q, A]) nodeCall[Q, A] {
	if handlers[c.name] != nil {
		panic("bug: operations: two calls are named " + c.name)
	}
	handlers[c.name] = func(o *Node, ctx context.Context, r request) ([]byte, error) {
		q, err := decode[Q](r.body)
		if err != nil {
			return nil, err
		}
		a, err := c.serve(o, ctx, r.uid, q)
		if refusal, ok := errors.AsType[*wire.Error](err); ok {
			return encodeRefusal(refusal.Code, refusal.Detail)
		} else if err != nil {
			return encodeRefusal(admin.CodeOf(err), err.Error())
		}
		return encodeReply(c.name, a)
	}
	return c
}

// nodeFunc declares a call that concerns no particular group.
func nodeFunc[Q, A any](name string, serve func(*Node, context.Context, Q) (A, error)) nodeCall[Q, A] {
	return declare(nodeCall[Q, A]{name, func(o *Node, ctx context.Context, _ uint64, q Q) (A, error) {
		return serve(o, ctx, q)
	}})
}

// on makes the call on a node, which may be this one.
func (c nodeCall[Q, A]) on(ctx context.Context, o *Node, node uint64, q Q) (A, error) {
	return c.forGroup(ctx, o, node, 0, q)
}

// forGroup is on for a call about the group with a uid. Another node's refusal is a *wire.Error. After any other error,
// that node may have served the call.
func (c nodeCall[Q, A]) forGroup(ctx context.Context, o *Node, node, uid uint64, q Q) (a A, _ error) {
	if o.cluster.Peers == nil && node != o.number() {
		return a, errors.New("this node has no links to other nodes")
	} else if o.cluster.Peers == nil || node == uint64(o.cluster.Peers.Number()) {
		return c.serve(o, ctx, uid, q)
	}
	b, err := encodeRequest(c.name, uid, q)
	if err != nil {
		return a, err
	}
	if b, err = o.cluster.Peers.Ask(ctx, raftstore.NodeID(node), b); err != nil {
		return a, err
	}
	z, err := gzip.NewReader(bytes.NewReader(b))
	if err != nil {
		return a, err
	}
	return decodeReply[A](c.name, io.LimitReader(z, replyMax))
}

// Serve answers another node's call. The reply is compressed, because the facts of many groups are much alike.
func (o *Node) Serve(ctx context.Context, encoded []byte) ([]byte, error) {
	r, err := decodeRequest(encoded)
	if err != nil {
		return nil, fmt.Errorf("decode the admin request: %w", err)
	}
	handler := handlers[r.call]
	if handler == nil {
		return nil, fmt.Errorf("unknown admin request %q", r.call)
	}
	reply, err := handler(o, ctx, r)
	if err != nil {
		return nil, err
	}
	return compress(reply)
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

// askAll calls ask for all members at the same time, and returns the results in their order.
func askAll[A any](members []control.Node, ask func(*control.Node) A) []A {
	answers := make([]A, len(members))
	var all sync.WaitGroup
	for i := range members {
		all.Go(func() { answers[i] = ask(&members[i]) })
	}
	all.Wait()
	return answers
}
