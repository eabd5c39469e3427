//go:build !linux

package messages

import (
	"os"
	"time"
)

// stateOfPipe reports an open and empty pipe. On these systems, only a failed write shows that a pipe is broken.
func stateOfPipe(*os.File) pipeState { return pipeState{} }

func pauseForReader(_ *os.File, _ pipeState, pause time.Duration) { time.Sleep(pause) }

func resizePipe(*os.File, int) {}
