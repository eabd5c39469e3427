package server

import "errors"

// becomeOwner fails, because no node runs on Windows.
func becomeOwner(string) error { return errors.ErrUnsupported }
