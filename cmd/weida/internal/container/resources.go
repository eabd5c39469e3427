package container

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"weida/broker/api/adminclient"
	"weida/broker/api/wording"
	"weida/broker/control"
	"weida/broker/rabbit/definitions"
	"weida/cmd/weida/internal/manifest"
)

// manifestDir is where manifests are mounted.
const manifestDir = "/etc/weida"

// readDefinitions converts RabbitMQ's definitions, if there are any.
func (s *settings) readDefinitions() ([]*adminclient.Manifest, error) {
	if s.definitions == "" {
		return nil, nil
	}
	text, err := definitionsText(s.definitions)
	if err != nil {
		return nil, err
	}
	o := definitions.Options{Replicas: 1, Passwords: true, Declared: true, Development: true}
	result, err := definitions.Convert(text, o)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", s.definitions, err)
	}
	for _, note := range result.Notes {
		s.note("%s: %s", s.definitions, note)
	}
	all, err := manifest.Of(&result.Set)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", s.definitions, err)
	}
	return all, nil
}

// definitionsText returns a file, or the files of a directory as one, because they may refer to each other.
func definitionsText(path string) ([]byte, error) {
	if !isDir(path) {
		return readText(path, definitions.FileMax)
	}
	files, err := filesIn(path, ".json")
	if err != nil {
		return nil, err
	}
	if len(files) == 0 {
		return nil, errMountedDirectory(path)
	}
	merged := make(map[string][]json.RawMessage)
	for _, file := range files {
		text, err := readText(file, definitions.FileMax)
		if err != nil {
			return nil, err
		}
		var sections map[string]json.RawMessage
		_, err = definitions.Convert(text, definitions.Options{Replicas: 1}) // its errors have this file's lines
		if err = cmp.Or(err, json.Unmarshal(text, &sections)); err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		for name, section := range sections {
			var entries []json.RawMessage
			if err := json.Unmarshal(section, &entries); err == nil { // only lists define something
				merged[name] = append(merged[name], entries...)
			}
		}
	}
	return json.Marshal(merged)
}

// readManifests reads the mounted manifests and the named ones.
func (s *settings) readManifests(named []string) ([]*adminclient.Manifest, error) {
	files, err := filesIn(s.path(manifestDir), manifest.Extensions...)
	if err != nil {
		return nil, err
	}
	for _, file := range files {
		if isDir(file) {
			return nil, errMountedDirectory(file)
		}
	}
	files = append(files, named...)
	if len(files) == 0 {
		return nil, nil
	}
	all, err := manifest.Read(files)
	if err != nil {
		return nil, err
	}
	for _, m := range all {
		if err := s.fitToOneNode(m); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// fitToOneNode lowers the replicas of a queue or a pool, so that the manifests of a cluster apply as they are.
func (s *settings) fitToOneNode(m *adminclient.Manifest) error {
	if m.Kind != control.KindQueue && m.Kind != control.KindPool {
		return nil
	}
	var spec control.QueueSpec
	var fields map[string]json.RawMessage
	err := errors.Join(json.Unmarshal(m.Spec, &spec), json.Unmarshal(m.Spec, &fields))
	if err != nil || spec.Replicas <= 1 {
		return err
	}
	s.note("%s gets 1 replica instead of %d, because there is one node", wording.Resource(m.Kind, m.Name), spec.Replicas)
	fields["replicas"] = json.RawMessage("1")
	m.Spec, err = json.Marshal(fields)
	return err
}

// filesIn returns the entries of a directory that have one of the extensions. A missing directory has none.
func filesIn(dir string, extensions ...string) (files []string, _ error) {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, e := range entries {
		if slices.Contains(extensions, filepath.Ext(e.Name())) {
			files = append(files, filepath.Join(dir, e.Name()))
		}
	}
	return files, nil
}
