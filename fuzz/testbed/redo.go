package testbed

import (
	"bytes"
	"os"
	"path/filepath"

	"weida/internal/redo"
)

// RedoReplayed is in the line that a node logs when its start finds records in the redo file.
const RedoReplayed = "store: redo_replayed"

// UsesRedo reports whether the redo file in a data directory has had a round. Each start makes a new file, which has
// only its first block.
func UsesRedo(dir string) bool {
	f, err := os.Open(filepath.Join(dir, redo.DirName, redo.RingName))
	if err != nil {
		return false
	}
	defer func() { _ = f.Close() }() // it is only read
	block := make([]byte, redo.BlockBytes)
	_, err = f.ReadAt(block, redo.BlockBytes)
	return err == nil && len(bytes.TrimRight(block, "\x00")) > 0
}
