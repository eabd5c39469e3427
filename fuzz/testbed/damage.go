package testbed

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
)

// FlipBit flips a random bit of a file, and says which. It spares trailing zeros, which are never read. A running node
// may have removed or replaced the file, which is no error.
func FlipBit(path string, rng *rand.Rand) (where string, err error) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return "is gone", nil
	}
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	b, err := io.ReadAll(f)
	if b = bytes.TrimRight(b, "\x00"); err != nil || len(b) == 0 {
		return "is empty", err
	}
	at, bit := rng.IntN(len(b)), rng.IntN(8)
	_, err = f.WriteAt([]byte{b[at] ^ 1<<bit}, int64(at))
	return fmt.Sprintf("byte %d bit %d", at, bit), err
}
