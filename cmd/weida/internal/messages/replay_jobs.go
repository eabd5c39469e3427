package messages

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"weida/broker/client"
	"weida/broker/wire"
	"weida/broker/wire/amqp/header"
	"weida/broker/wire/deaths"
)

// Celery retries a task with a new message, which has the same header id and a higher header retries.
const (
	taskIDHeader      = "id"
	taskRetriesHeader = "retries"
)

const (
	// countedJobsMax bounds the memory of a replay that only counts its repeats.
	countedJobsMax = 1 << 18
	// comparedBytes is how much of a body is compared to recognize a job.
	comparedBytes = 64 << 10
)

// jobID is a hash of the id of a Celery task, or of the content of another message.
type jobID [16]byte

// jobCopy is what a message says about its job.
type jobCopy struct {
	id    jobID
	round uint64 // how often the job has died in the source
	retry bool   // the source has had an earlier copy
	// counted says that the previous copy has the previous round. A redrive or a retry of Celery does not keep count.
	counted bool
}

// retryOf reads expanded headers. The id of the result is zero unless the message is a task.
func retryOf(h wire.Headers, source string) (c jobCopy) {
	for _, d := range deaths.Of(h) {
		if d.Queue == source {
			c.round += d.Count
		}
	}
	c.counted = c.round > 0
	c.retry = c.counted || h.Get(deaths.ReturnHeader) == source
	retries, err := strconv.ParseUint(h.Get(taskRetriesHeader), 10, 64)
	if id := h.Get(taskIDHeader); id != "" && err == nil {
		sum := sha256.Sum256([]byte(id))
		c.id, c.retry, c.counted = jobID(sum[:]), c.retry || retries > 0, false
	}
	return c
}

// copyOf identifies the job of a message with expanded headers h. It reads from body, and returns the whole body.
func copyOf(m *client.Record, h wire.Headers, body io.Reader, source string) (jobCopy, io.Reader, error) {
	c := retryOf(h, source)
	if c.id != (jobID{}) {
		return c, body, nil
	}
	start := make([]byte, min(m.Length, comparedBytes))
	if _, err := io.ReadFull(body, start); err != nil {
		return c, nil, err
	}
	content := fmt.Appendf(nil, "%d %x", m.Length, sha256.Sum256(start))
	for _, one := range h {
		changes := strings.HasPrefix(one.Key, "weida-") || strings.HasPrefix(one.Key, "x-") || one.Key == header.Expiration
		if !changes {
			content = fmt.Appendf(content, " %q %q", one.Key, one.Value)
		}
	}
	sum := sha256.Sum256(content)
	c.id = jobID(sum[:])
	return c, io.MultiReader(bytes.NewReader(start), body), nil
}

// jobSet has the jobs of a range. Several jobs can have one id, because their content can be equal.
type jobSet map[jobID][]jobsInRound

// jobsInRound are the jobs of one id whose latest copy has the same round.
type jobsInRound struct {
	round  uint64
	firsts []uint64 // the offset of the first copy of each
}

// add records a copy, and returns the offset of its job's first copy. A retry without an earlier copy in the set is the
// first itself.
func (s jobSet) add(c jobCopy, offset uint64) (first uint64) {
	list, first := s[c.id], offset
	precedes := func(j jobsInRound) bool { return c.retry && (!c.counted || j.round == c.round-1) }
	i := slices.IndexFunc(list, precedes)
	if i >= 0 {
		first, list[i].firsts = list[i].firsts[0], list[i].firsts[1:]
		if len(list[i].firsts) == 0 {
			list = slices.Delete(list, i, i+1)
		}
	}
	i = slices.IndexFunc(list, func(j jobsInRound) bool { return j.round == c.round })
	if i >= 0 {
		list[i].firsts = append(list[i].firsts, first)
	} else {
		list = append(list, jobsInRound{c.round, []uint64{first}})
	}
	s[c.id] = list
	return first
}

func (s jobSet) clone() jobSet {
	made := make(jobSet, len(s))
	for id, list := range s {
		for _, j := range list {
			made[id] = append(made[id], jobsInRound{j.round, slices.Clone(j.firsts)})
		}
	}
	return made
}
