package input

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"unicode/utf8"
)

// ReadFile returns the bytes of a file that has at most limit bytes. It follows symbolic links and reads pipes.
func ReadFile(path string, limit int) (_ []byte, err error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, ExplainMissing(path, err)
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	return Read(f, path, limit)
}

// BrokenLinkError reports a symbolic link whose target is missing. It matches fs.ErrNotExist.
type BrokenLinkError struct{ Path, Target string }

func (e *BrokenLinkError) Error() string {
	return fmt.Sprintf("%s is a symbolic link to %s, and its target is missing", e.Path, e.Target)
}

func (e *BrokenLinkError) Unwrap() error { return fs.ErrNotExist }

// ExplainMissing returns a *BrokenLinkError if err says that path does not exist and path is a symbolic link.
// Otherwise it returns err.
func ExplainMissing(path string, err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		if target, linkErr := os.Readlink(path); linkErr == nil {
			return &BrokenLinkError{path, target}
		}
	}
	return err
}

// Read returns all bytes of r, which has at most limit bytes. The name is for the error.
func Read(r io.Reader, name string, limit int) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(r, int64(limit)+1))
	if err != nil {
		return nil, err
	}
	if len(b) > limit {
		return nil, fmt.Errorf("%s has more than %d bytes, which is the limit", name, limit)
	}
	return b, nil
}

// FollowLink returns the file that a symbolic link leads to. Any other path is returned unchanged. A broken link is
// an error, but not fs.ErrNotExist, so that a caller does not create a file in its place.
func FollowLink(path string) (string, error) {
	if info, err := os.Lstat(path); err == nil && info.Mode()&fs.ModeSymlink != 0 {
		target, err := filepath.EvalSymlinks(path)
		if err != nil {
			return "", fmt.Errorf("%s is a symbolic link that cannot be followed: %s", path, err.Error())
		}
		return target, nil
	}
	return path, nil
}

// ErrLeavesDirectory is returned for a path whose symbolic links lead out of its directory.
var ErrLeavesDirectory = errors.New("a symbolic link leads out of the directory")

// FollowInside returns the path without symbolic links of the file name below dir. That file must be below dir too.
func FollowInside(dir, name string) (string, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return "", err
	}
	if dir, err = filepath.EvalSymlinks(dir); err != nil {
		return "", err
	}
	path, err := filepath.EvalSymlinks(filepath.Join(dir, name))
	if err != nil {
		return "", err
	}
	if below, err := filepath.Rel(dir, path); err != nil || !filepath.IsLocal(below) {
		return "", ErrLeavesDirectory
	}
	return path, nil
}

// byteOrderMark is U+FEFF in UTF-8.
const byteOrderMark = "\uFEFF"

// Text converts the bytes of a text file to UTF-8 without byte order marks, with LF as the only line end.
// It accepts UTF-8 and UTF-16. Bytes that are not UTF-8 are kept, because they do no harm in a comment;
// CheckUTF8 finds them. The result may share memory with b.
func Text(b []byte) ([]byte, error) {
	enc, mark := markedEncoding(b)
	if mark == 0 {
		enc = unmarkedEncoding(b)
	}
	b = b[mark:]
	switch enc {
	case encodingUTF32:
		return nil, errUTF32
	case encodingUTF16LE, encodingUTF16BE:
		var err error
		if b, err = io.ReadAll(newUTF16Reader(bufio.NewReader(bytes.NewReader(b)), enc)); err != nil {
			return nil, err
		}
	case encodingUTF8:
	}
	b = replace(replace(b, "\r\n", "\n"), "\r", "\n")
	// Concatenated files have a mark at the start of each part.
	return replace(bytes.TrimPrefix(b, []byte(byteOrderMark)), "\n"+byteOrderMark, "\n"), nil
}

// NotUTF8Error reports a byte that is not UTF-8.
type NotUTF8Error struct {
	Line int
	Byte byte
}

func (e *NotUTF8Error) Error() string {
	return fmt.Sprintf("line %d is not UTF-8: it has the byte %#x; save the file as UTF-8", e.Line, e.Byte)
}

// CheckUTF8 returns a *NotUTF8Error for the first byte of text that is not UTF-8, or nil.
func CheckUTF8(text []byte) error {
	for at := 0; at < len(text); {
		r, size := utf8.DecodeRune(text[at:])
		if r == utf8.RuneError && size == 1 {
			return &NotUTF8Error{bytes.Count(text[:at], []byte("\n")) + 1, text[at]}
		}
		at += size
	}
	return nil
}

// replace is bytes.ReplaceAll without a copy when there is nothing to replace.
func replace(b []byte, from, to string) []byte {
	if !bytes.Contains(b, []byte(from)) {
		return b
	}
	return bytes.ReplaceAll(b, []byte(from), []byte(to))
}
