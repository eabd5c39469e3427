package rabbitapi

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"weida/broker/admin/httpapi"
	"weida/broker/api/status"
	"weida/internal/lists"
	"weida/internal/text/pattern"
)

const (
	pageSizeDefault = 100
	pageSizeMax     = 500
	// patternMax limits a regular expression, in bytes. matchCostMax limits its instructions times the bytes of all names.
	patternMax   = 1024
	matchCostMax = 200_000_000
	// sortMax and columnsMax limit the parameters of those names, in bytes.
	sortMax, columnsMax = 256, 8192
)

// pacer makes a long loop rest, so that the node's other work need not wait for a processor. The zero value is ready.
type pacer struct {
	steps int
	since time.Time
}

const (
	paceSteps = 16 // between two looks at the clock
	paceWork  = 300 * time.Microsecond
	paceRest  = 500 * time.Microsecond
)

func (p *pacer) step() {
	if p.steps++; p.steps%paceSteps == 0 && time.Since(p.since) >= paceWork {
		if !p.since.IsZero() {
			time.Sleep(paceRest)
		}
		p.since = time.Now()
	}
}

// filter removes the rows whose names do not match the parameter name. As in RabbitMQ, case does not matter.
func filter[R any](r *request, rows []R, nameOf func(R) string) ([]R, error) {
	text := r.query.Get("name")
	if text == "" {
		return rows, nil
	}
	lower := strings.ToLower(text)
	matches := func(name string) bool { return strings.Contains(strings.ToLower(name), lower) }
	if r.query.Get("use_regex") == "true" {
		nameBytes := lists.Sum(rows, func(row R) int { return len(nameOf(row)) })
		compiled, err := compile(text, nameBytes)
		if err != nil {
			return nil, err
		}
		matches = compiled.MatchString
	}
	return slices.DeleteFunc(rows, func(row R) bool {
		r.pace.step()
		return !matches(nameOf(row))
	}), nil
}

// compile returns a regular expression that is cheap enough for names with that many bytes in all.
func compile(text string, nameBytes int) (*regexp.Regexp, error) {
	if len(text) > patternMax {
		return nil, httpapi.Bad("the regular expression has %d bytes, and the limit is %d", len(text), patternMax)
	}
	compiled, _, err := pattern.Compile("(?i)"+text, matchCostMax/max(nameBytes, 1))
	switch {
	case errors.Is(err, pattern.ErrCost):
		return nil, httpapi.Bad("the regular expression costs too much for this many names; make it shorter, or " +
			"lower its repeat counts")
	case err != nil:
		return nil, httpapi.Bad("name is not a regular expression in the syntax of RE2, which has no lookaround and no "+
			"backreferences: %v", err)
	}
	return compiled, nil
}

// checkQuery refuses a query that costs too much for each item, or of which a condition would be ignored.
func (r *request) checkQuery() error {
	for name, limit := range map[string]int{"sort": sortMax, "columns": columnsMax} {
		if n := len(r.query.Get(name)); n > limit {
			return httpapi.Bad("the parameter %s has %d bytes, and the limit is %d", name, n, limit)
		}
	}
	if len(slices.Compact(slices.Clone(r.query["name"]))) > 1 {
		return httpapi.Bad("the parameter name appears more than once")
	}
	return nil
}

// page has the fields that go with the items of a paged list.
type page struct {
	Filtered  int `json:"filtered_count"`
	Items     int `json:"item_count"`
	Page      int `json:"page"`
	PageCount int `json:"page_count"`
	PageSize  int `json:"page_size"`
	Total     int `json:"total_count"`
}

// page returns the page that the query asks for. Its number is 0 if the query wants the whole list.
func (r *request) page(filtered, total int) (p page, err error) {
	if !r.query.Has("page") {
		return p, nil
	}
	p.Filtered, p.Total = filtered, total
	number, size := r.query.Get("page"), cmp.Or(r.query.Get("page_size"), strconv.Itoa(pageSizeDefault))
	if p.PageSize, err = strconv.Atoi(size); err != nil || p.PageSize < 1 || p.PageSize > pageSizeMax {
		return p, httpapi.Bad("page_size is a whole number from 1 to %d, not %q", pageSizeMax, status.Clip(size))
	}
	p.PageCount = (filtered + p.PageSize - 1) / p.PageSize
	if p.Page, err = strconv.Atoi(number); err != nil || p.Page < 1 || p.Page > max(p.PageCount, 1) {
		return p, httpapi.Bad("page is a whole number from 1 to %d, not %q", max(p.PageCount, 1), status.Clip(number))
	}
	p.Items = min(p.PageSize, filtered-(p.Page-1)*p.PageSize)
	return p, nil
}

// writeItems filters and sends a list whose items are at hand.
func writeItems[T any](r *request, items []T, nameOf func(T) string) error {
	total := len(items)
	items, err := filter(r, items, nameOf)
	if err != nil {
		return err
	}
	return writeList(r, len(items), total, func(i int) *T { return &items[i] })
}

// writeList sorts and sends n items that are left of total, or a page of them. It holds one item in memory at a time.
func writeList[T any](r *request, n, total int, item func(int) *T) error {
	p, err := r.page(n, total)
	if err = cmp.Or(err, r.checkQuery()); err != nil {
		return err
	}
	order := sorted(r, n, item)
	r.w.Header().Set("Content-Type", "application/json")
	r.w.WriteHeader(http.StatusOK)
	out := bufio.NewWriterSize(r.w, httpapi.Chunk)
	opening, closing := "[", "]\n"
	if p.Page > 0 {
		order = order[(p.Page-1)*p.PageSize:][:p.Items]
		opening, closing = strings.TrimSuffix(string(httpapi.Encode(p)), "}\n")+`,"items":[`, "]}\n"
	}
	e := newEncoder(r.query.Get("columns"))
	_, _ = out.WriteString(opening) // out keeps its first error
	for k, i := range order {
		if k > 0 {
			_ = out.WriteByte(',')
		}
		if _, gone := out.Write(encode(e, item(i))); gone != nil {
			return nil
		}
		r.pace.step()
	}
	_, _ = out.WriteString(closing)
	_ = out.Flush() // an error means that the client has gone
	return nil
}

// sorted returns the indexes of n items in the order that the query asks for.
func sorted[T any](r *request, n int, item func(int) *T) []int {
	order := make([]int, n)
	for i := range order {
		order[i] = i
	}
	if field := r.query.Get("sort"); field != "" {
		type key struct {
			number float64
			text   string
		}
		keys, e := make([]key, n), newEncoder(field)
		for i := range keys {
			// The JSON has only the field, as in {"message_stats":{"ack":7}}.
			value := encode(e, item(i))
			for range strings.Count(field, ".") + 1 {
				_, value, _ = bytes.Cut(value, []byte(":"))
			}
			text := string(bytes.TrimRight(value, "}"))
			if number, err := strconv.ParseFloat(text, 64); err == nil {
				keys[i].number = number
			} else {
				keys[i].text = strings.Trim(text, `"`)
			}
			r.pace.step()
		}
		slices.SortStableFunc(order, func(a, b int) int {
			return cmp.Or(cmp.Compare(keys[a].number, keys[b].number), strings.Compare(keys[a].text, keys[b].text))
		})
	}
	if r.query.Get("sort_reverse") == "true" {
		slices.Reverse(order)
	}
	return order
}

// write sends one object.
func write[T any](r *request, object *T) error {
	if err := r.checkQuery(); err != nil {
		return err
	}
	httpapi.Write(r.w, http.StatusOK, "application/json", encode(newEncoder(r.query.Get("columns")), object))
	return nil
}
