package main

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"weida/fuzz/testbed"
)

// scrubEvery is the nodes' scrub interval when bits are flipped. It is short because a run is.
const scrubEvery = 2 * time.Second

// The variants of bitflip. All but the first kill the node beforehand.
const (
	flipLive    = "live"
	flipStopped = "stopped"
	flipCut     = "cut"  // a file is truncated
	flipGone    = "gone" // a file is removed
)

// flip flips one bit of a file in a data directory, truncates the file, or moves it away, and describes what it did.
// roll seeds the choice, and every kind of file is equally likely. The files that identify the node are spared, because
// losing both copies amounts to a lost disk. Package broker tests damage to each of them.
func flip(dir, how, away string, roll uint64) (what string, err error) {
	rng := rand.New(rand.NewPCG(roll, 0))
	byKind := make(map[string][]string)
	err = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		switch {
		case errors.Is(err, fs.ErrNotExist): // the node runs
			return nil
		case err != nil:
			return err
		case d.IsDir() && d.Name() == "quarantine": // quarantined files are never read
			return fs.SkipDir
		case d.IsDir():
			return nil
		}
		kind := d.Name()
		switch ext := filepath.Ext(kind); {
		case slices.Contains([]string{"LOCK", "LOCK.tmp", "disk", "node.key", "node.crt", "pid"}, kind):
			return nil
		case kind == "incarnation" && (how == flipGone || how == flipCut): // its second copy covers only a flip
			return nil
		case ext != "":
			kind = ext
		}
		byKind[kind] = append(byKind[kind], path)
		return nil
	})
	if err != nil || len(byKind) == 0 {
		return "nothing", err
	}
	names := slices.Sorted(maps.Keys(byKind))
	list := byKind[names[rng.IntN(len(names))]]
	slices.Sort(list)
	path := list[rng.IntN(len(list))]
	where := "is gone"
	switch how {
	case flipGone:
		err = os.Rename(path, fmt.Sprintf("%s-%d", away, roll))
	case flipCut:
		where, err = cutIn(path, rng)
	default:
		where, err = testbed.FlipBit(path, rng)
	}
	return fmt.Sprintf("%s %s", strings.TrimPrefix(path, dir+"/"), where), err
}

func cutIn(path string, rng *rand.Rand) (where string, err error) {
	s, err := os.Stat(path)
	if err != nil || s.Size() == 0 {
		return "is empty", err
	}
	to := rng.Int64N(s.Size())
	return fmt.Sprintf("has %d bytes of %d", to, s.Size()), os.Truncate(path, to)
}
