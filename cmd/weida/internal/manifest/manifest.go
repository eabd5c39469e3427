// Package manifest reads resources from users' YAML and JSON files, and writes such files.
package manifest

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"weida/broker/api/adminclient"
	"weida/broker/api/specset"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/broker/control/kinds"
	"weida/broker/control/policyfield"
	"weida/internal/text/input"
	"weida/internal/text/input/document"
)

// manifestMax bounds one file, in bytes.
const manifestMax = 128 << 20

// envelope lists every key that a document may have. Keys that the node sets are ignored, so that the output of get
// can be applied.
type envelope struct {
	Kind     control.Kind     `json:"kind"`
	Metadata control.Metadata `json:"metadata"`
	Spec     document.Value   `json:"spec"`
	SetBy    *string          `json:"setBy"`
	Status   document.Value   `json:"status"`
	Live     document.Value   `json:"live"`
	Activity document.Value   `json:"activity"`
	Changed  document.Value   `json:"changed"`
	Warnings document.Value   `json:"warnings"`
}

var manifestSchema = document.Schema{
	Tag: "json", Sizes: sizeFields(),
	Short: []reflect.Type{reflect.TypeFor[control.Backoff]()},
}

// sizeFields returns the names of the fields that may have a unit of bytes.
func sizeFields() []string {
	names := []string{"bytes", "messageBytes", "bytesPerSecond"}
	for _, f := range policyfield.All {
		if f.Kind == policyfield.Size {
			names = append(names, f.Path[strings.LastIndexByte(f.Path, '.')+1:])
		}
	}
	return names
}

// Read reads all documents of all files, before anything is sent.
func Read(paths []string) (all []*adminclient.Manifest, err error) {
	for _, path := range paths {
		files, err := manifestFiles(path)
		if err != nil {
			return nil, fmt.Errorf("%w; nothing was changed", err)
		}
		for _, file := range files {
			b, name, err := ReadInput(file, manifestMax)
			if err != nil {
				return nil, fmt.Errorf("%w; nothing was changed", err)
			}
			some, err := parseManifests(b)
			if err == nil {
				err = readPasswords(some, filepath.Dir(file))
			}
			if err != nil {
				return nil, fmt.Errorf("%s: %w\nnothing was changed", name, err)
			}
			all = append(all, some...)
		}
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("%s: no resources found; nothing was changed; a document needs kind, metadata.name and spec",
			strings.Join(paths, ", "))
	}
	return all, nil
}

// Extensions selects the files to read from a directory.
var Extensions = []string{".yaml", ".yml", ".json"}

// manifestFiles returns path itself, or the manifest files in it if it is a directory, sorted by name.
func manifestFiles(path string) (files []string, err error) {
	if path == "-" {
		return []string{path}, nil
	}
	info, err := os.Stat(path)
	if err != nil {
		return nil, input.ExplainMissing(path, err)
	}
	if !info.IsDir() {
		return []string{path}, nil
	}
	entries, err := os.ReadDir(path)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		if !e.IsDir() && slices.Contains(Extensions, filepath.Ext(e.Name())) {
			files = append(files, filepath.Join(path, e.Name()))
		}
	}
	if len(files) == 0 {
		return nil, fmt.Errorf("%s: no .yaml, .yml or .json file in it", path)
	}
	return files, nil
}

// ReadInput reads a file, or standard input for "-", and returns its name for messages.
func ReadInput(path string, limit int) (b []byte, name string, err error) {
	if path == "-" {
		name = "standard input"
		b, err = input.Read(os.Stdin, name, limit)
		return b, name, err
	}
	b, err = input.ReadFile(path, limit)
	return b, path, err
}

// parseManifests reads the documents of one file: YAML, or JSON objects one after another.
func parseManifests(b []byte) (all []*adminclient.Manifest, err error) {
	err = document.Each(b, func(doc document.Value) error {
		m, err := parseDocument(doc)
		all = append(all, m)
		return err
	})
	if err != nil {
		return nil, err
	}
	return all, nil
}

func parseDocument(doc document.Value) (*adminclient.Manifest, error) {
	var head envelope
	if keys := doc.Keys(); slices.Contains(keys, "queues") && slices.Contains(keys, "exchanges") {
		return nil, errors.New("this looks like RabbitMQ's definitions; `weida import rabbitmq FILE` converts them")
	}
	if err := manifestSchema.Decode(doc, &head); err != nil {
		return nil, withNearestPath(err, reflect.TypeFor[control.QueueSpec]())
	}
	kind, names := kinds.Of(head.Kind), kinds.Texts(kinds.Applied, kinds.Row.Name)
	switch {
	case strings.Contains(string(head.Kind), " "): // the next line may have a secret
		return nil, doc.Errorf("kind has to be one word: %s; check the next line's indentation", wording.Join(names, "or"))
	case !kind.HasManifests():
		return nil, doc.Errorf("kind is %.80q; the kinds are %s", head.Kind, wording.Join(names, "and"))
	case head.Metadata.Name == "":
		return nil, doc.Errorf("metadata.name is missing; a name such as null, ~ or #1 needs quotes")
	case head.SetBy != nil && (*head.SetBy == "" || !kind.HasSetter):
		return nil, doc.Errorf("setBy has to name the client that has set up a queue, an exchange or a connector")
	case head.Spec.IsNull():
		return nil, doc.Errorf("spec is missing; `spec: {}` takes every default")
	}
	spec := kind.SpecType()
	if head.Kind == control.KindExchange {
		spec = reflect.TypeFor[specset.ExchangeSpec]()
	}
	if head.Kind == control.KindClient {
		spec = clientSpecType
		if err := refusePlainPassword(head.Spec); err != nil {
			return nil, err
		}
	}
	// Send only the fields that were written, so that the node fills in the defaults.
	written, err := manifestSchema.JSON(head.Spec, spec)
	if err == nil && head.Kind == control.KindExchange {
		err = checkBindings(head.Spec, written)
	}
	if err != nil {
		return nil, withNearestPath(err, spec)
	}
	return &adminclient.Manifest{
		Kind: head.Kind, Name: head.Metadata.Name, Version: head.Metadata.ResourceVersion, Spec: written,
		SetBy: head.SetBy,
	}, nil
}

// withNearestPath adds the closest known key to an error about an unknown one, or else the keys of its section.
func withNearestPath(err error, spec reflect.Type) error {
	e, ok := errors.AsType[*document.Error](err)
	if !ok || e.UnknownField == "" {
		return err
	}
	fields := reflect.VisibleFields(reflect.TypeFor[envelope]())
	fields[slices.IndexFunc(fields, func(f reflect.StructField) bool { return f.Name == "Spec" })].Type = spec
	unknown, path := wording.NearestKey(err, reflect.StructOf(fields), manifestSchema.Tag)
	// A mere likeness to a key of the top level is chance, as that of spec.history.size to live.
	if strings.Contains(path, ".") || path == unknown || path != "" && e.Section == "" {
		return fmt.Errorf("%w\ndid you mean %q?", err, path)
	}
	return fmt.Errorf("%w\nthe keys of %s are %s", err, cmp.Or(e.Section, "a document"), strings.Join(e.KnownFields, ", "))
}
