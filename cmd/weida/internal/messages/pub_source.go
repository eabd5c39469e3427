package messages

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"weida/broker/client"
	"weida/broker/wire"
	"weida/internal/text/input"
)

// source produces the messages to publish.
type source struct {
	total int64 // bytes, 0 if unknown
	next  func() (client.Message, error)
	close func()
}

const lineMax = wire.InlineMax

func openSource(f PubOptions) (*source, error) {
	text, given := f.Text, len(f.Text)
	for _, s := range []string{f.File, f.Lines} {
		if s != "" {
			given++
		}
	}
	switch {
	case given != 1:
		return nil, errors.New("specify the message in exactly one way: TEXT, -, --file FILE or " +
			"--lines FILE; nothing was sent")
	case f.Count != 1 && (len(text) == 0 || text[0] == "-"):
		return nil, errors.New("--count requires TEXT and cannot be used with a file; nothing was sent")
	case f.Count < 1 || f.Rate < 0:
		return nil, errors.New("--count must be at least 1 and --rate must not be negative; nothing was sent")
	}
	switch {
	case f.File != "":
		return fileSource(f.File)
	case f.Lines == "-":
		return lineSource(os.Stdin, 0, func() {}), nil
	case f.Lines != "":
		file, size, err := openFile(f.Lines)
		if err != nil {
			return nil, err
		}
		return lineSource(file, size, func() { _ = file.Close() }), nil // read only
	case text[0] == "-":
		return inputSource(os.Stdin)
	}
	left := f.Count
	return &source{close: func() {}, next: func() (client.Message, error) {
		if left--; left < 0 {
			return client.Message{}, io.EOF
		}
		return client.Message{Body: strings.NewReader(text[0]), Length: int64(len(text[0]))}, nil
	}}, nil
}

// inputMax is the most that is buffered from an input of unknown length, in bytes.
const inputMax = 16 << 20

// inputSource returns the rest of a file or pipe as one message.
func inputSource(in *os.File) (*source, error) {
	if info, err := in.Stat(); err == nil && info.Mode().IsRegular() {
		pos, err := in.Seek(0, io.SeekCurrent)
		return once(client.Message{Body: in, Length: max(info.Size()-pos, 0)}), err
	}
	b, err := io.ReadAll(io.LimitReader(in, inputMax+1))
	if err == nil && len(b) > inputMax {
		err = fmt.Errorf("a message read from a pipe is limited to %d bytes; nothing was sent; use --file", inputMax)
	}
	return once(client.Message{Body: bytes.NewReader(b), Length: int64(len(b))}), err
}

func once(m client.Message) *source {
	done := false
	return &source{total: max(m.Length, 0), close: func() {}, next: func() (client.Message, error) {
		if done {
			return client.Message{}, io.EOF
		}
		done = true
		return m, nil
	}}
}

func openFile(path string) (*os.File, int64, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, 0, fmt.Errorf("%w; nothing was sent", err)
	}
	info, err := file.Stat()
	if err != nil {
		return nil, 0, errors.Join(err, file.Close())
	}
	if !info.Mode().IsRegular() {
		return file, 0, nil // its length is not known
	}
	return file, info.Size(), nil
}

func fileSource(path string) (*source, error) {
	file, _, err := openFile(path)
	if err != nil {
		return nil, err
	}
	s, err := inputSource(file)
	s.close = func() { _ = file.Close() } // read only
	return s, err
}

// lineSource returns each line as a message. It warns about the first line that does not look like UTF-8 text.
func lineSource(r io.Reader, size int64, closer func()) *source {
	lines := input.NewLines(r, lineMax)
	warned := false
	return &source{total: size, close: closer, next: func() (client.Message, error) {
		line, err := lines.Next()
		var long *input.LineTooLongError
		switch {
		case errors.As(err, &long):
			return client.Message{}, fmt.Errorf("%w; it and later lines were not sent; send such bodies with --file", err)
		case errors.Is(err, io.EOF):
			return client.Message{}, err
		case err != nil:
			return client.Message{}, fmt.Errorf("%w; the rest was not sent", err)
		}
		if !warned {
			if why := input.NotText(line); why != "" {
				warned = true
				fmt.Fprintf(os.Stderr, "weida: warning: line %d %s; its bytes are sent unchanged\n", lines.Number(), why)
			}
		}
		return client.Message{Body: bytes.NewReader(line), Length: int64(len(line))}, nil
	}}
}
