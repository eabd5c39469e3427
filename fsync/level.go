package fsync

import "fmt"

// Level says how durably one node has stored a message.
type Level uint8

// The levels, weakest first.
const (
	// Written: handed to the kernel; survives the death of the process, not of the machine.
	Written Level = iota + 1
	// Flushed: on the disk, name included; survives a power cut of this node.
	Flushed
)

func (l Level) String() string {
	switch l {
	case Written:
		return "written"
	case Flushed:
		return "flushed"
	}
	return fmt.Sprintf("Level(%d)", uint8(l))
}
