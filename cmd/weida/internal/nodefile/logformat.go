package nodefile

import (
	"io"
	"log/slog"
)

// InLogFormat returns a writer for the texts that a node prints beside its log. With the format json, each write
// becomes one record of a level, whose message is the text.
func InLogFormat(format string, to io.Writer, level slog.Level) io.Writer {
	if format != "json" {
		return to
	}
	return slog.NewLogLogger(slog.NewJSONHandler(to, nil), level).Writer()
}
