package store

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"weida/bench/internal/report"
	"weida/bench/internal/runner"
	"weida/fsync"
)

// way is one of the strategies that the rounds or the appends compare.
type way struct {
	name    string
	measure func() (float64, error)
}

// alternate measures the strategies in turns after a warm-up, and returns the samples of each by its name.
func alternate(ways []way, samples int) (map[string]report.Sample, error) {
	values, err := runner.InTurns(1+samples, ways, func(w way) (float64, error) {
		v, err := w.measure()
		return v, runner.Within(w.name, err)
	})
	results := make(map[string]report.Sample)
	for i := range values {
		results[ways[i].name] = report.Summarize(values[i][1:])
	}
	return results, err
}

// plainFiles are files that are appended to without a log.
type plainFiles struct {
	dir   string
	files []fsync.File
	pos   []int64
}

// createFiles creates dir with n files, preallocates reserve bytes for each, and flushes the file system.
func createFiles(dir string, n int, reserve int64) (*plainFiles, error) {
	if err := fsync.OS().Mkdir(dir); err != nil {
		return nil, err
	}
	p := &plainFiles{dir: dir, pos: make([]int64, n)}
	for i := range n {
		f, err := fsync.OS().Create(p.name(i))
		if err == nil && reserve > 0 {
			err = f.Allocate(0, reserve)
		}
		if err != nil {
			return nil, err
		}
		p.files = append(p.files, f)
	}
	return p, runner.FlushFileSystem(dir)
}

func (p *plainFiles) name(i int) string { return filepath.Join(p.dir, fmt.Sprintf("%04d", i)) }

// append fills buf with bytes that are not zero, and appends it to file i.
func (p *plainFiles) append(i int, buf []byte) error {
	for k := range buf {
		buf[k] = byte(p.pos[i]>>8) | 1
	}
	_, err := p.files[i].WriteAt(buf, p.pos[i])
	p.pos[i] += int64(len(buf))
	return err
}

// appendToAll appends to one file after the other.
func (p *plainFiles) appendToAll(buf []byte) error {
	for i := range p.files {
		if err := p.append(i, buf); err != nil {
			return err
		}
	}
	return nil
}

func (p *plainFiles) remove() (err error) {
	for _, f := range p.files {
		err = errors.Join(err, f.Close())
	}
	return errors.Join(err, os.RemoveAll(p.dir))
}
