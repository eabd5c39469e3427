package client

import "weida/broker/wire"

// unlessOlder explains the refusal of a first frame by a node that does not know it.
func unlessOlder(err error) error {
	if hasCode(err, wire.Malformed) {
		return &wire.Error{Code: wire.NeedsUpgrade, Detail: "The node runs a release that is too old for this client"}
	}
	return err
}
