package setup

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"weida/broker/api/wording"
	"weida/cmd/weida/internal/nodefile"
)

// identitySections say which node of which cluster a file is for, so they differ between nodes.
var identitySections = []string{"seeds", "cluster", "number", "join"}

// lackingSettings names those keys of another node's file that a new node's file lacks, or returns "". It leaves out
// the sections that are reported elsewhere.
func lackingSettings(f *nodefile.File, others []string, reported ...string) string {
	own, skipped := f.Keys(), slices.Concat(identitySections, reported)
	lacking := slices.DeleteFunc(slices.Clone(others), func(key string) bool {
		section, _, _ := strings.Cut(key, ".")
		return slices.Contains(own, key) || slices.Contains(skipped, section)
	})
	if len(lacking) == 0 {
		return ""
	}
	return fmt.Sprintf("the node file of %s lacks settings that another node has: %s; copy those that it needs before "+
		"you start it", f.Name, wording.Printable(wording.Join(lacking, "and")))
}

// SettingsWarning names the settings of the member that has answered which the node's file lacks, or is "".
func (e *Enrolment) SettingsWarning() string {
	var f nodefile.File
	if nodefile.Read(filepath.Join(e.folder(), nodeFileName), &f) != nil { // a dry run writes none
		return ""
	}
	reported := []string{"zone", "https", "httpsAdvertise", "issuer", "certificate"}
	if f.AMQP == nil {
		reported = append(reported, "amqp")
	}
	return lackingSettings(&f, e.settings.FileKeys, reported...)
}
