//go:build !linux

package messages

import "os"

// stateOfPipe reports an open and empty pipe. On these systems, only a failed write shows that a pipe is broken.
func stateOfPipe(*os.File) pipeState { return pipeState{} }
