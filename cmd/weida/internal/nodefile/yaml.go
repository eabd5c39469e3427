package nodefile

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"reflect"
	"strings"

	"weida/broker/api/wording"
	"weida/fsync"
	"weida/internal/text/input"
	"weida/internal/text/input/document"
	"weida/internal/text/spelling"
)

const configFileMax = 1 << 20

// Read decodes a file strictly: an unknown key is shown with its line and a hint.
func Read(path string, into any) error {
	b, err := input.ReadFile(path, configFileMax)
	if err != nil {
		return err
	}
	return Decode(path, b, into)
}

var configSchema = document.Schema{
	Tag: "yaml", Sizes: []string{"messageMax", "memory", "bytesPerSecond", "transferBytesPerSecond"},
	Signed: []string{"bytesPerSecond"},
}

// Decode is Read for a file's bytes.
func Decode(path string, b []byte, into any) error {
	doc, err := document.Only(b)
	if err == nil {
		err = configSchema.Decode(doc, into)
	}
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w%s\nnothing was started or changed", path, err, keyHint(err, reflect.TypeOf(into)))
}

// keyHint returns a further line for an error about an unknown key of a file of the type t, and "" for other errors.
func keyHint(err error, t reflect.Type) string {
	e, ok := errors.AsType[*document.Error](err)
	if !ok || e.UnknownField == "" {
		return ""
	}
	unknown, path := wording.NearestKey(err, t, configSchema.Tag)
	switch i := spelling.Typo(unknown, e.KnownFields); {
	case unknown == "queues" || unknown == "queue":
		return "\nqueues are not configured in a node file"
	case e.Section == "" && strings.HasSuffix(path, "."+unknown): // the key may lack its indentation
		return fmt.Sprintf("\ndid you mean %q?", path)
	case i >= 0:
		return fmt.Sprintf("\ndid you mean %q?", e.KnownFields[i])
	}
	return fmt.Sprintf("\nthe keys of %s are %s", cmp.Or(e.Section, "the file"), strings.Join(e.KnownFields, ", "))
}

// Write replaces a file atomically with the YAML form of v.
func Write(path string, v any) error {
	b, err := document.Marshal(v)
	if err != nil {
		return err
	}
	return fsync.WriteFileAtomic(fsync.OS(), filepath.Dir(path), filepath.Base(path), b)
}

// Beside resolves path relative to the directory of file.
func Beside(file, path string) string {
	if filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(filepath.Dir(file), path)
}
