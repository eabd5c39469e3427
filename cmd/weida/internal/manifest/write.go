package manifest

import (
	"fmt"

	"weida/broker/api/adminclient"
	"weida/broker/api/specset"
	"weida/broker/api/wording"
)

// Of returns what Read would make of a set's YAML.
func Of(s *specset.Set) ([]*adminclient.Manifest, error) {
	text, err := s.YAML()
	if err != nil {
		return nil, err
	}
	return parseManifests(text)
}

// SizeWarning says that a text is too long for Read, or returns "".
func SizeWarning(text []byte) string {
	if len(text) <= manifestMax {
		return ""
	}
	return fmt.Sprintf("apply reads files of at most %s; split the output at lines with ---", wording.Size(manifestMax))
}
