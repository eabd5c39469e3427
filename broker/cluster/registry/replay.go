package registry

import (
	"bytes"

	"weida/broker/control"
	"weida/raftstore"
)

// Replay returns the registry after the last entry of a control log on which no group runs, committed or not.
func Replay(log *raftstore.LogReader) (*control.State, error) {
	state := control.NewState()
	restore := func(b []byte) (err error) {
		state, err = control.Restore(b)
		return err
	}
	err := log.Replay(restore, func(i raftstore.Index, items []raftstore.Item) error {
		for _, item := range items {
			if bytes.Equal(item.Command, genesis) {
				continue
			}
			c, err := control.Decode(item.Command)
			if err != nil {
				return err
			}
			state.Apply(uint64(i), c)
		}
		return nil
	})
	return state, err
}
