package queue

import "weida/internal/varint"

// A release or a reject may carry the error of the handler. The queue keeps the last one of each present message.

const (
	// errorMax bounds Command.Error in bytes.
	errorMax = 256
	// ErrorsMax is how many errors a queue keeps. Those of dead messages may take as many places again.
	ErrorsMax = 1 << 15
)

// failures holds the last error of a message, by offset.
type failures struct{ tree[string] }

func (f *failures) of(offset uint64) string {
	text, _ := f.get(offset)
	return text
}

// record replaces the error of a present message. It adds none beyond the limit.
func (f *failures) record(offset uint64, text string, dead bool) {
	if f.len < ErrorsMax || dead && f.len < 2*ErrorsMax || f.of(offset) != "" {
		treePut(&f.tree, offset, text)
	}
}

// keep forgets all errors but those of the messages in a list.
func (f *failures) keep(list []delivery) {
	before := failures{f.freeze()}
	f.clear()
	for _, d := range list {
		if text := before.of(d.offset); text != "" {
			treePut(&f.tree, d.offset, text)
		}
	}
}

// write adds one value for each message: its offset and its error.
func (f *failures) write(add addValue) {
	var value []byte
	f.from(0, func(offset uint64, text *string) bool {
		value = append(varint.Append(value[:0], offset), *text...)
		return add(value)
	})
}

func (r *Restorer) failure(d *decoder) string {
	f, offset := &r.s.backlog.failures, d.Uint()
	text := string(d.Take(uint64(len(d.Rest))))
	switch last, _ := treeEditLast(&f.tree); {
	case f.len > 0 && offset <= last:
		return outOfOrder
	case !r.s.Holds(offset):
		return "the message is not present"
	case text == "" || len(text) > errorMax || f.len == 2*ErrorsMax:
		return "an error is empty or too long, or there are too many"
	}
	treePut(&f.tree, offset, text)
	return ""
}
