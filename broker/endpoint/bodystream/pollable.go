package bodystream

import "errors"

// Pollable is a stream whose reader needs no goroutine while nothing arrives. Only a stream in memory is one.
type Pollable interface {
	// SetNonblocking makes Read return ErrWouldBlock instead of waiting, unless it has a deadline.
	SetNonblocking()
	// AfterReadable calls read once, on a new goroutine, when Read may have another result. The caller must not read
	// meanwhile.
	AfterReadable(read func())
}

// ErrWouldBlock says that a Pollable has nothing to read.
var ErrWouldBlock = errors.New("bodystream: the stream has nothing to read")
