package client

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"weida/internal/text/input"
)

// Connect connects with the context file at path. An empty path means $WEIDA_CONTEXT, or else weida-dev/context.yaml,
// as for the CLI. The client learns the cluster's members, so the file stays valid when nodes are added or replaced.
//
// The errors are those of ReadContext, ContextFile.Options and Dial. Call these three to change the options.
func Connect(ctx context.Context, path string) (*Client, error) {
	path = ContextPath(path)
	file, err := ReadContext(path)
	if _, broken := errors.AsType[*input.BrokenLinkError](err); !broken && errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("no context file: %w; set WEIDA_CONTEXT to the file that `weida client add` wrote, or "+
			"start a node with `weida dev`", err)
	}
	if err != nil {
		return nil, err
	}
	o, err := file.Options(path)
	if err != nil {
		return nil, err
	}
	return Dial(ctx, o)
}
