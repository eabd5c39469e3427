package doctor

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// logTail is how much of the end of each log is read, in bytes.
const logTail = 1 << 20

func logs(_ context.Context, b *Bundle) ([]byte, error) {
	if len(b.Logs) == 0 {
		return nil, errNone("no log was given: save the node's standard error to a file, for example with `journalctl -u " +
			"weida > FILE`, and pass it with --log")
	}
	var out bytes.Buffer
	for i, path := range b.Logs {
		text, err := tail(path, logTail)
		if err != nil {
			return nil, err
		}
		kept, dropped := filterLog(text)
		fmt.Fprintf(&out, "== log %d, its last %s; %d lines that are not a node's were left out\n", i+1,
			size(uint64(len(text))), dropped)
		out.Write(kept)
	}
	return out.Bytes(), nil
}

// tail returns the end of a file, starting at a line boundary.
func tail(path string, limit int64) (_ string, err error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	info, err := f.Stat()
	if err != nil {
		return "", err
	}
	from := max(info.Size()-limit, 0)
	b, err := io.ReadAll(io.NewSectionReader(f, from, limit))
	if err != nil {
		return "", err
	}
	if from > 0 {
		_, b, _ = bytes.Cut(b, []byte("\n"))
	}
	return string(b), nil
}

// logKeys are the log attributes to keep. Their text is scrubbed.
var logKeys = map[string]bool{
	"time": true, "level": true, "msg": true, "err": true, "queue": true, "group": true, "index": true, "node": true,
	"peer": true, "offset": true, "path": true, "target": true, "took": true, "detail": true, "uid": true, "number": true,
	"key": true, "code": true, "reason": true, "changed": true, "verb": true, "kind": true, "name": true, "from": true,
	"to": true, "frame": true, "version": true, "last": true, "method": true, "sign": true,
}

var (
	// logLine matches a node's log line, with an optional prefix from `dev` or journald.
	logLine = regexp.MustCompile(`(?:^|[ |])time=\d{4}-\S+ level=[A-Z]+ `)
	devName = regexp.MustCompile(`^(\S{1,64}) \| `)
	// traceLine matches a line of a Go panic trace.
	traceLine = regexp.MustCompile(`^(goroutine \d+ .*\[[a-z ,0-9]+\]:|` +
		`\t\S+\.(?:go|s):\d+( \+0x[0-9a-f]+)?|` +
		`(?:created by )?[\w./*()\[\]-]+\.[\w./*()\[\]-]+( in goroutine \d+)?|` +
		`(?:fatal error|panic|runtime): .*|SIG[A-Z]+: .*)$`)
	traceArgs = regexp.MustCompile(`\((?:0x[0-9a-f]+\??|\{|\}|,| |\.\.\.|_)+\)$`)
)

// filterLog keeps the lines that a node of this version writes, and counts the others.
func filterLog(text string) (kept []byte, dropped int) {
	var out bytes.Buffer
	for l := range strings.Lines(text) {
		l = strings.TrimRight(l, "\r\n")
		line, fine := tellLine(l)
		if !fine {
			dropped++
			continue
		}
		out.WriteString(line + "\n")
	}
	return out.Bytes(), dropped
}

func tellLine(l string) (string, bool) {
	prefix := ""
	if m := devName.FindStringSubmatch(l); m != nil && knownNode.MatchString(m[1]) {
		prefix, l = m[0], l[len(m[0]):]
	}
	if at := strings.Index(l, `{"time":"`); at >= 0 && !logLine.MatchString(l[:at]) {
		l = cmp.Or(jsonAsText(l[at:]), l)
	}
	if at := logLine.FindStringIndex(l); at != nil {
		l = l[at[0]:]
		return prefix + filterAttrs(strings.TrimLeft(l, " |")), true
	}
	l = traceArgs.ReplaceAllString(l, "")
	if l != "" && (traceLine.MatchString(l) || strings.HasPrefix(l, "weida: ")) { // how the process ended
		return prefix + scrub(l), true
	}
	return "", l == ""
}

// jsonAsText converts a line of a log with logFormat json to the text format, as far as the line is valid.
func jsonAsText(l string) string {
	var attrs []string
	d := json.NewDecoder(strings.NewReader(l))
	_, err := d.Token()
	for err == nil && d.More() {
		var value json.RawMessage
		key, keyErr := d.Token()
		if err = cmp.Or(keyErr, d.Decode(&value)); err != nil {
			break
		}
		name, text := fmt.Sprint(key), string(value)
		_ = json.Unmarshal(value, &text) // a value that is no string stays as it is
		if !logKeys[name] {
			name = "other"
		}
		if name != "time" && name != "level" {
			text = strconv.Quote(text)
		}
		attrs = append(attrs, name+"="+text)
	}
	return strings.Join(attrs, " ")
}

// knownNode is what `dev` calls its nodes.
var knownNode = regexp.MustCompile(`^n\d$`)

// filterAttrs keeps the known attributes.
func filterAttrs(l string) string {
	var parts []string
	left := 0
	foreign := false // the line quotes user input, such as a connector's spec or an unknown file
	for l != "" {
		key, value, rest := nextAttr(l)
		l = rest
		if key == "path" && !knownName.MatchString(filepath.Base(value)) {
			foreign, value = true, filepath.Join(filepath.Dir(value), redacted)
		}
		switch {
		case !logKeys[key]:
			left++
		case foreign && (key == "err" || key == "detail"):
			parts = append(parts, key+"="+redacted)
		default:
			foreign = foreign || key == "msg" && strings.Contains(value, "connector")
			if value = scrub(value); strings.ContainsAny(value, " \"=") {
				value = strconv.Quote(value)
			}
			parts = append(parts, key+"="+value)
		}
	}
	if left > 0 {
		parts = append(parts, fmt.Sprintf("left=%d", left))
	}
	return strings.Join(parts, " ")
}

// nextAttr reads key=value from the start of a line. The key is empty if there is no such pair.
func nextAttr(l string) (key, value, rest string) {
	word, _, _ := strings.Cut(l, " ")
	key, _, is := strings.Cut(word, "=")
	if !is {
		return "", "", strings.TrimLeft(l[len(word):], " ")
	}
	l = l[len(key)+1:]
	if quoted, err := strconv.QuotedPrefix(l); err == nil {
		value, _ = strconv.Unquote(quoted) // it is quoted
		return key, value, strings.TrimLeft(l[len(quoted):], " ")
	}
	value, rest, _ = strings.Cut(l, " ")
	return key, value, strings.TrimLeft(rest, " ")
}

// settings are the kernel settings that affect a store.
var settings = []string{
	"vm/dirty_background_ratio", "vm/dirty_ratio", "vm/dirty_bytes", "vm/dirty_expire_centisecs", "vm/swappiness",
	"vm/overcommit_memory", "vm/max_map_count", "fs/file-max", "net/core/rmem_max", "net/core/wmem_max",
	"net/core/netdev_max_backlog", "kernel/pid_max",
}

func kernelFacts(_ context.Context, b *Bundle) ([]byte, error) {
	if b.Report.Facts.Remote {
		return nil, errOtherHost
	}
	var u unix.Utsname
	if err := unix.Uname(&u); err != nil {
		return nil, err
	}
	var out bytes.Buffer
	text := unix.ByteSliceToString
	fmt.Fprintf(&out, "%s %s %s %s\n", text(u.Sysname[:]), text(u.Release[:]), text(u.Version[:]), text(u.Machine[:]))
	fmt.Fprintf(&out, "uptime %s\nload %s\n", line("/proc/uptime"), line("/proc/loadavg"))
	for l := range strings.Lines(line("/proc/meminfo")) {
		switch name, _, _ := strings.Cut(l, ":"); name {
		case "MemTotal", "MemFree", "MemAvailable", "Cached", "Dirty", "Writeback", "SwapTotal", "SwapFree":
			out.WriteString(strings.TrimRight(l, "\n") + "\n")
		}
	}
	for _, s := range settings {
		fmt.Fprintf(&out, "%s = %s\n", s, line("/proc/sys/"+s))
	}
	for _, what := range []string{"io", "memory", "cpu"} { // how long processes waited for it
		if l := line("/proc/pressure/" + what); l != "" {
			fmt.Fprintf(&out, "pressure %s\n%s\n", what, l)
		}
	}
	fmt.Fprintf(&out, "file system %s at %s, %v\n", b.Report.Facts.Mount.Type, b.Report.Facts.Mount.Point,
		b.Report.Facts.Mount.Options)
	return out.Bytes(), nil
}
