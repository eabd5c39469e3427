package messages

import (
	"crypto/sha256"
	"strconv"

	"weida/broker/wire"
)

// Celery retries a task with a new message, which has the same header id and a higher header retries.
const (
	taskIDHeader      = "id"
	taskRetriesHeader = "retries"
)

// countedTasksMax bounds the memory of a replay that only counts its repeats.
const countedTasksMax = 1 << 20

// taskSet has the hashes of the ids of Celery tasks.
type taskSet map[taskID]struct{}

type taskID [16]byte

// taskOf reads expanded headers. ok is false if they are not those of a task.
func taskOf(h wire.Headers) (id taskID, retries uint64, ok bool) {
	text := h.Get(taskIDHeader)
	if text == "" {
		return id, 0, false
	}
	retries, err := strconv.ParseUint(h.Get(taskRetriesHeader), 10, 64)
	sum := sha256.Sum256([]byte(text))
	return taskID(sum[:]), retries, err == nil
}

func (s taskSet) add(h wire.Headers) {
	if id, _, ok := taskOf(h); ok {
		s[id] = struct{}{}
	}
}

// hasRetried reports whether a message is a retry of a task in the set. The first message of a task in a range is no
// repeat, even if it is a retry.
func (s taskSet) hasRetried(h wire.Headers) bool {
	id, retries, ok := taskOf(h)
	_, known := s[id]
	return ok && known && retries > 0
}
