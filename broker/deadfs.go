package broker

import (
	"fmt"

	"weida/fsync"
)

// suspect is told of an error of one group, and ends the node's storage if the whole file system is behind it. One that
// has shut itself down, as xfs does after a failed write of its journal, refuses every write: then nothing is flushed
// any more, the flusher learns nothing, and the node would stay up with no replica that works. It does not block.
func (n *Node) suspect(err error) {
	if !fsync.IsIO(err) || !n.suspecting.CompareAndSwap(false, true) {
		return
	}
	go func() {
		defer n.suspecting.Store(false)
		d, err := n.c.files.OpenDir(n.c.Dir)
		if err == nil {
			err = d.Close()
		}
		if fsync.IsIO(err) {
			n.flusher.Fail(fmt.Errorf("its file system has ended: %w", err))
		}
	}()
}
