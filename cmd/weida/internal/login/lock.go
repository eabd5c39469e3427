package login

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"weida/internal/host/wait"
)

const (
	renewTimeout = 10 * time.Second
	// lockStale is the wait after which a lock counts as left behind by a command that was killed.
	lockStale = renewTimeout + 5*time.Second
	lockPoll  = 20 * time.Millisecond
)

// lockFolder keeps other commands from renewing the same login. It works on every system and file system.
func lockFolder(ctx context.Context, dir string) (unlock func(), _ error) {
	path := filepath.Join(dir, "login.lock")
	unlock = func() { _ = os.Remove(path) } // a lock that remains becomes stale
	for staleAt := time.Now().Add(lockStale); ; {
		err := os.Mkdir(path, 0o700)
		if !errors.Is(err, fs.ErrExist) {
			return unlock, err
		}
		if time.Now().After(staleAt) {
			staleAt = time.Now().Add(lockStale)
			if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return nil, err
			}
		}
		if !wait.Sleep(ctx, lockPoll) {
			return nil, ctx.Err()
		}
	}
}
