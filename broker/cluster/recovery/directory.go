package recovery

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"

	"weida/broker/endpoint"
	"weida/broker/internal/datadir"
	"weida/fsync"
	"weida/wal"
)

// openFiles bounds the files that one log keeps open while it is surveyed.
const openFiles = 64

// Directory is a survivor's data directory on this host.
type Directory struct {
	Dir datadir.Dir
	// Survey is what the directory holds. If it was recovered and its node has not run since, it is what the directory
	// held before. The same command therefore arrives at the same plan again.
	Survey *Survey

	record *Record // of the last recovery; nil if there was none
	unused bool    // the node has not run since that recovery
	lock   io.Closer
}

// Open locks and surveys the data directory of a stopped node. The caller must close it. id is the node's key, or nil
// if that is in the directory.
func Open(dir datadir.Dir, name string, id *endpoint.Identity) (*Directory, error) {
	if _, err := wal.InspectStore(dir.FS, dir.Path); errors.Is(err, fs.ErrNotExist) || errors.Is(err, wal.ErrNotStore) {
		return nil, fmt.Errorf("%s holds no data of a node; name only the nodes that still have their data", dir.Path)
	}
	d := &Directory{Dir: dir}
	// A copy may lack the lock file. A dry run must not create it, because the node may not be able to open root's file.
	if d.hasLockFile() {
		if err := d.takeLock(); err != nil {
			return nil, err
		}
	}
	if err := d.read(name, id); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

func (d *Directory) lockFile() string { return filepath.Join(d.Dir.Path, "LOCK") }

func (d *Directory) hasLockFile() bool {
	_, err := fsync.Mode(d.lockFile())
	return !errors.Is(err, fs.ErrNotExist)
}

func (d *Directory) takeLock() (err error) {
	if d.lock, err = d.Dir.FS.Lock(d.lockFile()); errors.Is(err, fsync.ErrLocked) {
		return fmt.Errorf("%s: %w; stop the node first", d.Dir.Path, wal.ErrInUse)
	}
	return err
}

func (d *Directory) read(name string, id *endpoint.Identity) error {
	in, err := wal.InspectStore(d.Dir.FS, d.Dir.Path)
	if err != nil {
		return err
	}
	if d.record, err = ReadRecord(d.Dir); err != nil && !errors.Is(err, ErrDamagedRecord) {
		return err
	}
	if r := d.record; r != nil && (r.Done == 0 || r.Done > in.Identity.Incarnation) {
		d.Survey, d.unused = r.Own, true
		return nil
	}
	if d.Survey, err = takeSurvey(d.Dir, &in, id); err != nil {
		return err
	}
	d.Survey.Name = name
	if d.record != nil {
		d.Survey.Fenced = d.record.Fence
	}
	return nil
}

// Close releases the lock. It may be called more than once.
func (d *Directory) Close() error {
	lock := d.lock
	if d.lock = nil; lock == nil {
		return nil
	}
	return lock.Close()
}

// Follows reports whether the recovery of the directory by a plan has begun.
func (d *Directory) Follows(p *Plan) bool { return d.record != nil && d.record.Plan.ID == p.ID }

// Begin stores the plan in the directory, unless it is there, and releases the lock. It reports whether Record.Apply is
// still to be called.
func (d *Directory) Begin(r *Record) (pending bool, err error) {
	if d.lock == nil {
		if d.hasLockFile() {
			return false, errors.New("its node was started after the survey")
		}
		if err := d.takeLock(); err != nil {
			return false, err
		}
	}
	if !d.Follows(&r.Plan) {
		own := *r
		own.Own = d.Survey
		if err := own.write(d.Dir); err != nil {
			return false, err
		}
		d.record = &own
	}
	return d.record.Done == 0, d.Close()
}

// NewPlan plans the recovery of the directories on this host and of the surveyed ones. The surveys may include those of
// the directories, and repeat each other.
func NewPlan(dirs []*Directory, others []*Survey) (*Record, error) {
	var all []*Survey
	for _, s := range others {
		i := slices.IndexFunc(all, func(o *Survey) bool { return o.Key == s.Key })
		if i < 0 {
			all = append(all, s)
		} else if all[i].Digest() != s.Digest() {
			return nil, fmt.Errorf("there are two different surveys of %s; use the one of its present directory", s.Name)
		}
	}
	for k, d := range dirs {
		s := d.Survey
		if slices.ContainsFunc(dirs[:k], func(o *Directory) bool { return o.Survey.Key == s.Key }) {
			return nil, fmt.Errorf("%s is a second directory of the node %s; name one", d.Dir.Path, s.Name)
		}
		i := slices.IndexFunc(all, func(o *Survey) bool { return o.Key == s.Key })
		switch {
		case i < 0:
			all = append(all, s)
		case d.record != nil && all[i].Digest() == d.record.Own.Digest():
			d.Survey, d.unused = d.record.Own, true // the command is repeated after the node has run
		case all[i].Digest() != s.Digest():
			return nil, fmt.Errorf("%s has changed since the survey of %s was saved; stop all survivors, and save their "+
				"surveys again", d.Dir.Path, s.Name)
		}
	}
	r, err := newRecord(all)
	if err != nil {
		return nil, err
	}
	for _, d := range dirs {
		if d.unused && !d.Follows(&r.Plan) {
			return nil, fmt.Errorf("%s was recovered by the plan %s, and these surveys give the plan %s; repeat the command "+
				"with the surveys of that plan; for a new recovery, start and stop that node, and save its survey again",
				d.Dir.Path, d.record.Plan.ID, r.Plan.ID)
		}
	}
	return r, nil
}
