package main

import (
	"io"
	"math/rand/v2"
	"time"

	"weida/broker/endpoint"
	"weida/broker/wire"
	"weida/fuzz/testbed"
)

var (
	asked     = wire.Stored(wire.Written)
	halfFrame = []byte{byte(wire.TypeOpenProducer)}
)

// floodStreams opens as many streams as allowed, and another whenever one is freed.
func floodStreams(f *attacker) {
	f.eachConn(f.Size, func(_ int, c *endpoint.Conn) error {
		f.fillStreams(c)
		for f.ctx.Err() == nil {
			s, err := f.openRaw(c, halfFrame) // a place is free when the node has given a silent stream up
			if err != nil {
				return err
			}
			f.background(func() error { return f.read(s, nil) })
		}
		return nil
	})
}

// fillStreams opens streams of both kinds up to the limit, which has to be there.
func (f *attacker) fillStreams(c *endpoint.Conn) {
	n := 0
	for ; n <= endpoint.StreamsMax; n++ {
		s, err := c.OpenStream()
		if err != nil {
			f.failed(err)
			break
		}
		if _, err := s.Write(halfFrame); err != nil {
			f.failed(err)
			break
		}
	}
	f.did("streams", n)
	if n > endpoint.StreamsMax {
		f.broken("%d streams on one connection, at most %d", n, endpoint.StreamsMax)
	}
	for n = 0; n <= endpoint.BodyStreamsMax; n++ {
		s, err := c.OpenUniStream()
		if err != nil {
			break
		}
		if _, err := s.Write(halfFrame); err != nil {
			f.failed(err)
			break
		}
	}
	f.did("body streams", n)
	if n > endpoint.BodyStreamsMax {
		f.broken("%d body streams on one connection, at most %d", n, endpoint.BodyStreamsMax)
	}
}

// openAndReset opens streams of all kinds and resets them before any answer.
func openAndReset(f *attacker) {
	firsts := [][]byte{
		halfFrame,
		wire.Append(nil, &wire.OpenProducer{Queue: f.Queue, Want: asked}),
		wire.Append(nil, &wire.OpenConsumer{Queue: f.Queue, Credit: 1}),
		wire.Append(nil, &wire.OpenPeek{Queue: f.Queue, Count: 10}),
		wire.Append(wire.Append(nil, &wire.OpenProducer{Queue: f.Queue, Want: asked}),
			&wire.Publish{Seq: 1, Low: 1, Large: true, Stream: 2, Length: 1 << 20}),
		nil, // a body stream
	}
	f.eachConn(f.Size, func(_ int, c *endpoint.Conn) error {
		for f.ctx.Err() == nil {
			first := firsts[rand.IntN(len(firsts))]
			if first == nil {
				s, err := c.OpenUniStream()
				if err != nil { // those that no frame has named keep their places
					f.failed(err)
					continue
				}
				_, err = s.Write(make([]byte, 4<<10))
				s.CancelWrite(7)
				f.did("body streams", 1)
				if err != nil {
					return err
				}
				continue
			}
			s, err := f.openRaw(c, first)
			if err != nil {
				return err
			}
			drop(s)
		}
		return nil
	})
}

// trickled is one stream that gets its bytes one by one.
type trickled struct {
	stream io.Writer
	left   []byte
}

// trickle keeps streams busy by sending long frames and bodies one byte at a time.
func trickle(f *attacker) {
	long := wire.Append(nil, &wire.Publish{Seq: 1, Low: 1, Body: make([]byte, wire.InlineMax)})
	f.eachConn(f.Size, func(_ int, c *endpoint.Conn) error {
		var list []trickled
		for k := range endpoint.StreamsMax - 1 {
			s, err := c.OpenStreamSync(f.ctx)
			if err != nil {
				return err
			}
			t := trickled{s, wire.Append(nil, &wire.OpenPeek{Queue: string(make([]byte, wire.QueueMax))})}
			if k%2 == 0 {
				if _, err := s.Write(wire.Append(nil, &wire.OpenProducer{Queue: f.Queue, Want: asked})); err != nil {
					return err
				}
				t.left = long
			}
			list = append(list, t)
			f.did("streams", 1)
		}
		for range endpoint.BodyStreamsMax {
			t, err := f.trickledBody(c)
			if err != nil {
				return err
			}
			list = append(list, t)
		}
		return f.drip(list)
	})
}

// trickledBody announces a body on a producer's stream, and trickles it.
func (f *attacker) trickledBody(c *endpoint.Conn) (trickled, error) {
	body, err := c.OpenUniStreamSync(f.ctx)
	if err != nil {
		return trickled{}, err
	}
	const length = 1 << 20
	f.did("body streams", 1)
	if body.StreamID()>>2 == 0 { // one of them is asked for
		_, err = f.open(c, &wire.OpenProducer{Queue: f.Queue, Want: asked},
			&wire.Publish{Seq: 1, Low: 1, Large: true, Stream: uint64(body.StreamID()), Length: length})
	}
	return trickled{body, append(wire.Append(nil, &wire.BodyHead{Length: length}), make([]byte, length)...)}, err
}

// drip writes one byte of each until all of them have ended.
func (f *attacker) drip(list []trickled) error {
	for f.ctx.Err() == nil {
		open := 0
		for i := range list {
			t := &list[i]
			if len(t.left) == 0 {
				continue
			}
			if _, err := t.stream.Write(t.left[:1]); err != nil {
				f.failed(err)
				t.left = nil
				continue
			}
			t.left = t.left[1:]
			open++
		}
		f.did("bytes", open)
		if open == 0 {
			return nil
		}
		testbed.Sleep(f.ctx, 10*time.Millisecond)
	}
	return nil
}

// unfinished makes the node buffer frames whose last bytes never arrive.
func unfinished(f *attacker) {
	first := wire.Append(nil, &wire.OpenProducer{Queue: f.Queue, Want: asked})
	first = wire.Append(first, &wire.Publish{Seq: 1, Low: 1, Body: make([]byte, wire.InlineMax)})
	f.eachConn(f.Size, func(_ int, c *endpoint.Conn) error {
		for range endpoint.StreamsMax {
			if _, err := f.openRaw(c, first[:len(first)-10]); err != nil {
				return err
			}
		}
		return f.hold(c)
	})
}

// namelessBodies sends bodies that no frame refers to, and frames whose bodies never arrive.
func namelessBodies(f *attacker) {
	f.eachConn(f.Size, func(_ int, c *endpoint.Conn) error {
		for range endpoint.BodyStreamsMax {
			s, err := c.OpenUniStreamSync(f.ctx)
			if err != nil {
				return err
			}
			f.did("body streams", 1)
			f.background(func() error { // until the window is full, and then until the connection ends
				_, err := s.Write(make([]byte, 1<<20))
				return err
			})
		}
		for k := range uint64(endpoint.StreamsMax) {
			s, err := f.open(c, &wire.OpenProducer{Queue: f.Queue, Want: asked},
				&wire.Publish{Seq: 1, Low: 1, Large: true, Stream: 4*(k+100) + 2, Length: 1 << 20})
			if err != nil {
				return err
			}
			f.background(func() error { return f.read(s, nil) })
		}
		return f.hold(c)
	})
}
