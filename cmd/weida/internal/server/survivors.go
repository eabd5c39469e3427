package server

import (
	"fmt"

	"weida/broker"
	"weida/cmd/weida/internal/nodefile"
	"weida/internal/text/input"
)

// surveyFileMax bounds a survey file, in bytes. The file has the whole registry.
const surveyFileMax = 512 << 20

// AddSurvivors adds the stopped nodes of this host by their node files, and those of other hosts by their survey files.
// If the recovery will write, the process becomes the user who owns the nodes' files.
func AddSurvivors(r *broker.Recovery, configs, surveys []string, write bool) error {
	for _, path := range surveys {
		b, err := input.ReadFile(path, surveyFileMax)
		if err != nil {
			return err
		}
		if err := r.AddSurvey(b); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
	}
	var nodes []broker.Config
	for _, config := range configs {
		var f nodefile.File
		if err := nodefile.Read(config, &f); err != nil {
			return err
		}
		c, err := survivorConfig(&f, config)
		if err != nil {
			return fmt.Errorf("%s: %w", config, err)
		}
		nodes = append(nodes, c)
	}
	for i, c := range nodes {
		if write {
			if err := becomeOwner(c.Dir); err != nil {
				return err
			}
		}
		if err := r.AddDirectory(c); err != nil {
			return fmt.Errorf("%s: %w", configs[i], HeldBy(c.Dir, err))
		}
	}
	return nil
}
