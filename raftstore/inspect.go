package raftstore

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"

	"weida/raftstore/internal/codec"
)

// This file serves tools that read a log while no group runs on it.

// ReadItems returns the items of an entry's data, in order, as Machine.Apply gets them. Commands alias data. Data that
// this build does not write is an error.
func ReadItems(data []byte) ([]Item, error) { return decodeItems(nil, data) }

// ReadMachine copies the machine's state from the content r of an owner's or a replica's snapshot to w. known is false
// for the first snapshot of a new group, which holds no state.
func ReadMachine(r io.Reader, w io.Writer) (known bool, err error) {
	b := bufio.NewReaderSize(r, 16<<10)
	magic, err := b.Peek(len(codec.SnapshotMagic))
	switch {
	case err != nil && !errors.Is(err, io.EOF):
		return false, fmt.Errorf("raftstore: read a snapshot: %w", err)
	case !bytes.Equal(magic, []byte(codec.SnapshotMagic)): // an owner's snapshot has no header
		_, err := b.WriteTo(w)
		return true, err
	}
	f, err := codec.ReadSnapshot(b)
	if err != nil {
		return false, fmt.Errorf("raftstore: read a snapshot: %w", err)
	}
	if f.Head.Empty {
		return false, nil
	}
	_, err = f.WriteTo(w)
	return true, err
}
