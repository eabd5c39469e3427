package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"weida/broker/admin"
	"weida/broker/wire"
)

// watchLine is one change as JSON.
type watchLine struct {
	Type            admin.EventType `json:"type"` // added, modified, deleted, or listed for the initial state
	ResourceVersion uint64          `json:"resourceVersion"`
	Object          json.RawMessage `json:"object"`
}

// watch lists resources, then prints each change until interrupted. After a lost connection it resumes after the last
// change printed, or lists again if that history was compacted.
func watch(cmd *cobra.Command, args []string, form string) error {
	t, err := parseTarget(args)
	switch {
	case err != nil:
		return err
	case t.all:
		return errors.New("--watch needs a single resource kind; use `queues`, `connectors`, `clients` or `nodes`")
	case form == "yaml":
		return errors.New("--watch does not support -o yaml; use a table or -o json")
	}
	a, err := adminOf(cmd)
	if err != nil {
		return err
	}
	w := &watcher{api: a, target: t, form: form, out: os.Stdout}
	ctx := cmd.Context()
	if err := w.list(ctx); err != nil {
		return err
	}
	pause := pollFirst
	for {
		received, err := w.follow(ctx)
		var refused *wire.Error
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.As(err, &refused) && refused.Code == wire.WatchCompacted:
			fmt.Fprintln(os.Stderr, "the watch history was compacted; listing the current state again")
			err = w.list(ctx)
		case errors.As(err, &refused) && refused.Code != wire.Stopping:
			return err
		}
		if received {
			pause = pollFirst
		}
		if err != nil {
			select {
			case <-time.After(pause):
			case <-ctx.Done():
				return nil
			}
			pause = min(2*pause, pollLast)
		}
	}
}

// watcher prints the events of a watch.
type watcher struct {
	api    *api
	target target
	form   string
	out    io.Writer
	at     uint64 // the last version printed
	headed bool
}

func (w *watcher) wanted(name string) bool {
	return len(w.target.names) == 0 || slices.Contains(w.target.names, name)
}

// list prints the current resources.
func (w *watcher) list(ctx context.Context) error {
	items, at, err := w.api.listAt(ctx, w.target.kind, url.Values{})
	if err != nil {
		return err
	}
	w.at = at
	for _, it := range items {
		if err := w.print("listed", it.Metadata.ResourceVersion, it); err != nil {
			return err
		}
	}
	return nil
}

// print prints one change.
func (w *watcher) print(typ admin.EventType, version uint64, it *item) error {
	if !w.wanted(it.Metadata.Name) {
		return nil
	}
	if w.form == "json" {
		b, err := json.Marshal(watchLine{typ, version, it.raw})
		if err == nil {
			_, err = fmt.Fprintf(w.out, "%s\n", b)
		}
		return err
	}
	row, now := rowOf(w.target.kind), time.Now()
	tab := tabwriter.NewWriter(w.out, watchCell, 8, 2, ' ', 0)
	if !w.headed {
		fmt.Fprintln(tab, "CHANGE\tVERSION\t"+strings.Join(row(nil, w.form == "wide", now), "\t"))
		w.headed = true
	}
	fmt.Fprintf(tab, "%s\t%d\t%s\n", typ, version, strings.Join(row(it, w.form == "wide", now), "\t"))
	return tab.Flush()
}

// watchCell is the minimum column width, which aligns rows that are printed one at a time.
const watchCell = 12

// follow prints the changes from one connection, and reports whether any event arrived.
func (w *watcher) follow(ctx context.Context) (received bool, err error) {
	q := url.Values{"watch": {"1"}, "resourceVersion": {strconv.FormatUint(w.at, 10)}}
	streaming := &http.Client{Transport: w.api.http.Transport, CheckRedirect: w.api.http.CheckRedirect} // no timeout
	res, err := w.api.send(ctx, streaming, http.MethodGet, w.target.kind.path(""), q, nil)
	if err != nil {
		if dialFailed(err) {
			w.api.next()
		}
		return false, err
	}
	defer func() { _ = res.Body.Close() }() // read only
	if res.StatusCode != http.StatusOK {
		b, err := io.ReadAll(io.LimitReader(res.Body, apiAnswerMax))
		if err != nil {
			return false, err
		}
		return false, w.api.refusal(http.MethodGet, res.Status, res.StatusCode, b)
	}
	lines := bufio.NewReader(res.Body)
	var entry []watchLine // events of the current log entry
	for {
		e, id, err := nextEvent(lines)
		if err != nil {
			return received, err
		}
		received = true
		switch e.Type {
		case admin.Ended:
			if e.Error != nil {
				return received, e.Error
			}
			return received, io.ErrUnexpectedEOF
		case admin.Progress:
		default:
			entry = append(entry, watchLine{e.Type, e.ResourceVersion, e.Object})
		}
		if id == 0 {
			continue
		}
		// Print an entry only once it is complete, because a reconnect repeats a partial one.
		for _, l := range entry {
			it, err := newItem(l.Object)
			if err != nil {
				return received, w.api.badResponse(err)
			}
			if err := w.print(l.Type, l.ResourceVersion, it); err != nil {
				return received, err
			}
		}
		entry, w.at = nil, id
	}
}

// event is a decoded watch event.
type event struct {
	Type            admin.EventType `json:"type"`
	ResourceVersion uint64          `json:"resourceVersion"`
	Object          json.RawMessage `json:"object"`
	Error           *apiError       `json:"error"`
}

// nextEvent reads one server-sent event, and its id if it has one.
func nextEvent(r *bufio.Reader) (e event, id uint64, err error) {
	data := ""
	for {
		line, err := r.ReadString('\n')
		if err != nil {
			return e, 0, err
		}
		name, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), ": ")
		switch name {
		case "id":
			if id, err = strconv.ParseUint(value, 10, 64); err != nil {
				return e, 0, err
			}
		case "data":
			data = value
		case "":
			if data != "" {
				return e, id, json.Unmarshal([]byte(data), &e)
			}
		}
	}
}
