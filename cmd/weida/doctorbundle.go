package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"

	"github.com/spf13/cobra"

	"weida/cmd/weida/doctor"
)

func newDoctorBundle() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "bundle --out FILE",
		Short: "collect diagnostics for a bug report, without secrets",
		Long: "Writes an archive with the doctor's report, the node file, the cluster state, metrics, the names and\n" +
			"sizes of the data files, and the end of the logs. Only fields known to be harmless are included: no\n" +
			"private keys, message bodies or producer ids. Prints what was included and what was omitted.",
		Example: "  weida doctor bundle --config weida-dev/n1.yaml --out weida.tar.gz",
		Args:    cobra.NoArgs,
	}
	f := addDoctorFlags(cmd)
	out := cmd.Flags().String("out", "", "the .tar.gz `FILE` to create (required)")
	logs := cmd.Flags().StringArray("log", nil, "log `FILE` (the node's standard error) to include; can be repeated")
	output := outputFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		asJSON, err := output()
		if err != nil {
			return err
		}
		if *out == "" {
			return errors.New("doctor bundle needs --out FILE; nothing was gathered")
		}
		t, file, err := f.target(cmd)
		if err != nil {
			return err
		}
		for _, path := range *logs {
			if _, err := os.Stat(path); err != nil {
				return fmt.Errorf("%w; nothing was gathered", err)
			}
		}
		progress := tellProgress()
		b := &doctor.Bundle{
			Report: doctor.NewReport(doctor.Gather(cmd.Context(), t, progress)), Logs: *logs, Progress: progress,
		}
		if file != nil {
			b.Node = file
		}
		if t.Admin != "" {
			b.Ask = asker(newAPI("http://" + t.Admin))
		}
		c, err := writeBundle(cmd.Context(), *out, b)
		if err != nil {
			return err
		}
		if asJSON {
			return json.NewEncoder(os.Stdout).Encode(struct {
				File string `json:"file"`
				*doctor.Contents
			}{*out, c})
		}
		_, err = fmt.Printf("wrote %s\n\n%s", *out, c.Text())
		return err
	}
	return cmd
}

// asker asks an admin port for documents; what is posted there asks, too.
func asker(a *api) func(context.Context, string, string, url.Values, []byte) ([]byte, error) {
	return func(ctx context.Context, method, path string, q url.Values, body []byte) ([]byte, error) {
		if method == http.MethodPost {
			method = asking
		}
		b, _, err := a.do(ctx, method, path, q, body)
		return b, err
	}
}

// writeBundle makes the archive, which only its owner can read. One that is there is not touched, one that cannot be
// finished is removed.
func writeBundle(ctx context.Context, path string, b *doctor.Bundle) (c *doctor.Contents, err error) {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, os.ErrExist) {
		return nil, fmt.Errorf("%s already exists; it was not changed, and nothing was gathered; choose another name",
			path)
	}
	if err != nil {
		return nil, fmt.Errorf("%w; nothing was gathered", err)
	}
	c, err = b.Write(ctx, f)
	if err = errors.Join(err, f.Close()); err != nil {
		return nil, errors.Join(fmt.Errorf("%w; no archive was written", err), os.Remove(path))
	}
	return c, nil
}
