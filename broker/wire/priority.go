package wire

// HeaderPriority is the header that holds a message's priority, in decimal.
const HeaderPriority = "weida-priority"

// The highest priority. The lowest, and the default, is 0.
const (
	PriorityMax       = 31  // below cluster version 8
	RaisedPriorityMax = 255 // from then on
)

// PriorityOf returns the priority in the headers field of a frame, or false if it has no valid one.
func PriorityOf(headers []byte) (uint8, bool) {
	return parsePriority(headerOf(headers, HeaderPriority))
}

// Priority returns the priority in the headers, or 0 if they have no valid one.
func (h Headers) Priority() uint8 {
	p, _ := parsePriority(h.Get(HeaderPriority))
	return p
}

func parsePriority[T string | []byte](value T) (uint8, bool) {
	if len(value) == 0 || len(value) > 3 {
		return 0, false
	}
	var p int
	for i := range len(value) {
		if value[i] < '0' || value[i] > '9' {
			return 0, false
		}
		p = 10*p + int(value[i]-'0')
	}
	if p > RaisedPriorityMax {
		return 0, false
	}
	return uint8(p), true
}
