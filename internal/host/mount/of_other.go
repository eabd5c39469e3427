//go:build !linux

package mount

import "errors"

// Of needs Linux.
func Of(string) (Mount, error) { return Mount{}, errors.ErrUnsupported }
