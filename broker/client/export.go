package client

import (
	"cmp"
	"context"
	"io"
	"math"

	"weida/broker/wire"
)

// InventoryOptions configure Inventory. UID is required.
type InventoryOptions struct {
	UID      uint64 // of the queue; a later queue of the same name gives wire.QueueDeleted
	Producer string // the producer id to report on
}

// Inventory is what a queue held at one moment.
type Inventory struct {
	wire.Inventory
	Offsets []wire.Offsets // of all messages in the queue, in order
}

// Inventory asks a queue's leader which messages it holds, after the leader has proved that it is current. It changes
// nothing, and needs the role admin. The errors are those of Peek.
func (c *Client) Inventory(ctx context.Context, queue string, o InventoryOptions) (inv Inventory, err error) {
	if err := checkNames(queue, o.Producer); err != nil {
		return inv, err
	}
	request := &wire.OpenInventory{Queue: queue, Group: o.UID, Producer: o.Producer}
	err = c.do(ctx, queue, true, func(l *link) error {
		inv = Inventory{}
		return l.read(ctx, request, func(response *opened) error { return inv.read(ctx, response) })
	})
	return inv, err
}

func (inv *Inventory) read(ctx context.Context, response *opened) error {
	for end := uint64(0); ; {
		f, err := response.next(ctx)
		if err != nil {
			return err
		}
		switch f := f.(type) {
		case *wire.Offsets:
			if f.First < end || f.Count == 0 {
				return protocolError("an inventory lists %d offsets from %d out of order", f.Count, f.First)
			}
			inv.Offsets, end = append(inv.Offsets, *f), f.First+f.Count
		case *wire.Inventory:
			inv.Inventory = *f
			return nil
		default:
			return frameError(f, "in response to OPEN_INVENTORY")
		}
	}
}

// Copies asks the leader of the queue with a uid which targets have copies of its dead messages. It needs the role
// admin. The errors are those of Peek.
func (c *Client) Copies(ctx context.Context, queue string, uid uint64) (list []wire.Copies, err error) {
	if err := checkNames(queue, ""); err != nil {
		return nil, err
	}
	read := func(response *opened) error {
		for list = nil; ; {
			f, err := response.next(ctx)
			if err != nil {
				return err
			}
			switch f := f.(type) {
			case *wire.Copies:
				list = append(list, *f)
			case *wire.Done:
				return nil
			default:
				return frameError(f, "in response to OPEN_COPIES")
			}
		}
	}
	err = c.do(ctx, queue, true, func(l *link) error {
		return l.read(ctx, &wire.OpenCopies{Queue: queue, Group: uid}, read)
	})
	return list, unlessOlder(err)
}

// read sends a request, and lets f read the response.
func (l *link) read(ctx context.Context, request wire.Frame, f func(*opened) error) error {
	o, err := l.ask(ctx, request)
	if err != nil {
		return err
	}
	defer o.end()
	defer context.AfterFunc(ctx, func() { abandon(o.stream) })()
	return f(o)
}

// ExportOptions select the messages of an Export. UID and End are required.
type ExportOptions struct {
	UID  uint64 // as in InventoryOptions
	From uint64 // lowest offset
	End  uint64 // the offset after the highest one
}

// Export passes a queue's messages to each, in offset order, without changing anything. It leaves out only messages
// that have left the queue. body is valid until each returns. Export needs the role admin.
//
// The error is that of each, wire.BodyDamaged, or one of Peek. Export does not resume by itself: call it again with
// From above the last complete message.
func (c *Client) Export(ctx context.Context, queue string, o ExportOptions,
	each func(offset uint64, length int64, body io.Reader) error,
) error {
	return c.export(ctx, queue, o, false, func(m Exported, body io.Reader) error { return each(m.Offset, m.Length, body) })
}

// Exported describes a message of ExportMessages.
type Exported struct {
	Offset   uint64
	Length   int64  // of the body, in bytes
	Attempts uint64 // deliveries so far
	Headers  wire.Headers
	State
	// Backup is what a restore needs beside the other fields. It is nil for a message without headers,
	// attempts and State.
	Backup *wire.BackupInfo
}

// ExportMessages is like Export, and also gives each message's headers and state.
func (c *Client) ExportMessages(ctx context.Context, queue string, o ExportOptions,
	each func(m Exported, body io.Reader) error,
) error {
	return c.export(ctx, queue, o, true, each)
}

func (c *Client) export(ctx context.Context, queue string, o ExportOptions, all bool,
	each func(Exported, io.Reader) error,
) error {
	if err := checkNames(queue, ""); err != nil {
		return err
	}
	var stopped error // by each; it must not be taken for the node's answer
	read := func(response *opened) error {
		body := &exportedBody{ctx: ctx, response: response}
		for {
			m, more, err := body.begin(o.From, o.End)
			if !more {
				return err
			}
			if stopped = each(m, body); stopped != nil {
				return nil
			}
			if _, err := io.Copy(io.Discard, body); err != nil {
				return err
			}
			o.From = m.Offset + 1
		}
	}
	return c.do(ctx, queue, false, func(l *link) error {
		stopped = nil
		request := &wire.OpenExport{Queue: queue, Group: o.UID, From: o.From, End: o.End}
		var first wire.Frame = request
		if all {
			first = (*wire.OpenBackup)(request)
		}
		err := l.read(ctx, first, read)
		return cmp.Or(stopped, unlessOlder(err))
	})
}

// exportedBody reads one message after another from the response to OPEN_EXPORT.
type exportedBody struct {
	ctx      context.Context
	response *opened
	offset   uint64
	left     uint64 // bytes that have not arrived
	piece    []byte // arrived and not read
}

// begin reads up to the first piece of the next message, whose offset must be at least from and below end.
func (b *exportedBody) begin(from, end uint64) (m Exported, more bool, err error) {
	f, err := b.response.next(b.ctx)
	info, described := f.(*wire.MessageInfo)
	if described {
		m = Exported{Offset: info.Offset, Attempts: info.Attempt, State: stateOf(info, info.Offset), Backup: info.Backup}
		if m.Headers, err = wire.ParseHeaders(info.Headers); err != nil {
			return m, false, protocolError("the headers of offset %d are invalid", m.Offset)
		}
		f, err = b.response.next(b.ctx)
	}
	if err != nil {
		return m, false, err
	}
	switch f := f.(type) {
	case *wire.Done:
		return m, false, nil
	case *wire.ExportData:
		if f.Offset < from || f.Offset >= end || described && f.Offset != m.Offset ||
			f.Length > math.MaxInt64 || uint64(len(f.Data)) > f.Length {
			return m, false, protocolError("an export returned offset %d with a wrong offset or length", f.Offset)
		}
		b.offset, b.left, b.piece = f.Offset, f.Length-uint64(len(f.Data)), f.Data
		m.Offset, m.Length = f.Offset, int64(f.Length)
		return m, true, nil
	}
	return m, false, frameError(f, "in response to OPEN_EXPORT")
}

func (b *exportedBody) Read(p []byte) (int, error) {
	if len(b.piece) == 0 {
		if b.left == 0 {
			return 0, io.EOF
		}
		f, err := b.response.next(b.ctx)
		if err != nil {
			return 0, err
		}
		data, ok := f.(*wire.ExportData)
		if !ok || data.Offset != b.offset || len(data.Data) == 0 || uint64(len(data.Data)) > b.left {
			return 0, frameError(f, "inside an exported body")
		}
		b.piece, b.left = data.Data, b.left-uint64(len(data.Data))
	}
	n := copy(p, b.piece)
	b.piece = b.piece[n:]
	return n, nil
}
