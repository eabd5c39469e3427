//go:build linux

package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"weida/broker"
	"weida/broker/api/adminclient"
	"weida/broker/api/wording"
	"weida/cmd/weida/doctor"
	"weida/cmd/weida/internal/exit"
	"weida/cmd/weida/internal/nodefile"
	"weida/cmd/weida/internal/server"
	"weida/cmd/weida/internal/terminal"
	"weida/internal/host/certs"
)

func newDoctor() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "doctor --config FILE|--data DIR",
		Short: "check that this machine is fit to run a node",
		Long: "Measures flush latency and whether it is plausible for the disk, and checks the node's file system,\n" +
			"limits, clock, keys, ports and peers. Each finding comes with a remedy. With only --context, it\n" +
			"checks from this host that each node of that cluster answers, and which version it runs.\n\n" +
			"The only write is a temporary probe file. Checks that would disturb a running node are skipped. The\n" +
			"exit status is 10 if a check fails and 0 otherwise.",
		Example: "  weida doctor --config weida-dev/n1.yaml\n" +
			"  weida doctor --data /var/lib/weida --peer 10.0.0.4:7443 -o json",
		Args: cobra.NoArgs,
	}
	cmd.AddCommand(newDoctorBundle())
	f := addDoctorFlags(cmd)
	return runWithOutput(cmd, func(_ []string, asJSON bool) error {
		t, _, err := f.target(cmd)
		if err != nil {
			return err
		}
		r := doctor.NewReport(doctor.Gather(cmd.Context(), t, progressLine()))
		if err := cmd.Context().Err(); err != nil {
			return errors.New("interrupted; nothing was changed, and partial results are not shown")
		}
		if asJSON {
			err = wording.WriteJSON(os.Stdout, r)
		} else {
			_, err = os.Stdout.Write(r.Text(columns(os.Stdout)))
		}
		if err == nil && r.Worst == doctor.Fail {
			return exit.Silent(exit.Unhealthy)
		}
		return err
	})
}

// doctorFlags select what the doctor checks.
type doctorFlags struct {
	config, data *string
	peers        *[]string
}

func addDoctorFlags(cmd *cobra.Command) doctorFlags {
	return doctorFlags{
		cmd.Flags().String("config", "", "node `FILE` to take the data directory, addresses and seeds from"),
		cmd.Flags().String("data", "", "data `DIR` to check instead of --config; it need not exist"),
		cmd.Flags().StringArray("peer", nil, "`ADDRESS` (HOST:PORT) of an additional peer to check; can be repeated"),
	}
}

// target returns what to check, and the node file if one was given.
func (f doctorFlags) target(cmd *cobra.Command) (t doctor.Target, file *nodefile.File, err error) {
	t = doctor.Target{Data: *f.data, Peers: *f.peers, Version: buildVersion()}
	t.WatermarkDir = watermarkTarget(&nodefile.File{}, "")
	switch {
	case *f.config == "" && *f.data == "" && namesContext(cmd):
		t.Cluster, err = clusterOf(cmd)
		return t, nil, err
	case (*f.config == "") == (*f.data == ""):
		return t, nil, fmt.Errorf("%s needs exactly one of --config FILE and --data DIR; nothing was checked; "+
			"with only --context FILE it checks a cluster from this host",
			strings.TrimPrefix(cmd.CommandPath(), "weida "))
	case *f.config == "":
		return t, nil, nil
	}
	file = &nodefile.File{}
	if err := nodefile.Read(*f.config, file); err != nil {
		return t, nil, err
	}
	err = file.Check()
	if t.Data = nodefile.Beside(*f.config, file.Data); err == nil && file.Key != "" {
		t.Data, err = file.DataDir(*f.config)
	}
	if err == nil && (file.Key != "" || file.Data != "") {
		err = file.CheckConnectorDir(*f.config, t.Data)
	}
	if err != nil {
		return t, nil, fmt.Errorf("%s: %w; nothing was checked", *f.config, err)
	}
	t.Config, t.Name, t.Key = *f.config, file.Name, file.KeyFile(*f.config)
	t.Listen, t.Admin, t.MessageMax, t.Number = file.Listen, file.Admin, file.MessageMax, file.Number
	t.API, t.Monitor, t.WatermarkDir = file.API, file.Monitor, watermarkTarget(file, *f.config)
	https := server.HTTPSListener(file, *f.config)
	t.Kafka, t.HTTPS, t.Redo = file.Kafka.Listen, https.Listen, file.Redo
	if file.AMQP != nil {
		t.AMQP = file.AMQP.Listen
	}
	t.Certificate = certs.Files{Chain: https.Chain, Key: https.Key, Issuer: https.Issuer}
	for _, s := range file.Peers() {
		t.Seeds = append(t.Seeds, doctor.Seed(s))
	}
	return t, file, nil
}

// watermarkTarget returns the directory that a node with this file would use, or "" for none.
func watermarkTarget(file *nodefile.File, config string) string {
	dir := cmp.Or(server.WatermarkPath(file, config), broker.WatermarkDirDefault)
	if dir == broker.WatermarkDirOff {
		return ""
	}
	return dir
}

// progressLine returns a function that shows the current step on a terminal, or nil without one.
func progressLine() func(string) {
	if !terminal.Is(os.Stderr) {
		return nil
	}
	return func(what string) { fmt.Fprint(os.Stderr, "\r\x1b[K"+what) }
}

// columns returns the output width: that of the terminal within 60 to 120, or 120 without one.
func columns(f *os.File) int {
	const otherwise = 120
	if os.Getenv("TERM") == "dumb" {
		return otherwise
	}
	size, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ)
	if err != nil || size.Col == 0 {
		return otherwise
	}
	return max(min(int(size.Col), otherwise), 60)
}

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
	return runWithOutput(cmd, func(_ []string, asJSON bool) error {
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
		a, err := bundleAPI(cmd, &t)
		if err != nil {
			return err
		}
		progress := progressLine()
		b := &doctor.Bundle{
			Report: doctor.NewReport(doctor.Gather(cmd.Context(), t, progress)), Logs: *logs, Progress: progress,
		}
		if file != nil {
			b.Node = file
		}
		if a != nil {
			b.Ask = asker(a)
		}
		c, err := writeBundle(cmd.Context(), *out, b)
		if err != nil {
			return err
		}
		if asJSON {
			return wording.WriteJSON(os.Stdout, struct {
				File string `json:"file"`
				*doctor.Contents
			}{*out, c})
		}
		_, err = fmt.Printf("wrote %s\n\n%s", *out, c.Text())
		return err
	})
}

// asker returns doctor.Bundle.Ask, whose requests change nothing.
func asker(a *adminclient.Client) func(context.Context, string, string, url.Values, []byte) ([]byte, error) {
	return func(ctx context.Context, method, path string, q url.Values, body []byte) ([]byte, error) {
		response, err := a.Do(ctx, adminclient.Request{Method: method, Path: path, Query: q, Body: body, ReadOnly: true})
		return bytes.TrimSpace(response.Body), err
	}
}

// writeBundle creates the archive with mode 0600. It never overwrites a file, and removes a partial archive.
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

// namesContext reports whether the user has chosen a context file.
func namesContext(cmd *cobra.Command) bool {
	return cmd.Flags().Changed("context") || os.Getenv("WEIDA_CONTEXT") != ""
}

// clusterOf returns the cluster of the context file, for a doctor that runs on another host.
func clusterOf(cmd *cobra.Command) (*doctor.Cluster, error) {
	o, err := remoteOf(cmd).Options()
	if err != nil {
		return nil, err
	}
	a, err := adminOf(cmd)
	if err != nil {
		return nil, err
	}
	members, err := a.Members(cmd.Context())
	if err != nil {
		return nil, err
	}
	c := &doctor.Cluster{Identity: o.Identity}
	for _, m := range members.Members {
		c.Nodes = append(c.Nodes, doctor.Seed{Name: m.Name, Address: m.Address, Fingerprint: m.Fingerprint})
	}
	return c, nil
}

// bundleAPI returns the admin API from which a bundle takes the cluster's state, or nil if none is known.
func bundleAPI(cmd *cobra.Command, t *doctor.Target) (*adminclient.Client, error) {
	if t.Admin != "" {
		return adminclient.New("http://" + t.Admin), nil
	}
	if own, ok := t.OwnAPI(); ok {
		return adminclient.Options{Identity: own.Identity, Trust: own.Trust}.New("https://" + own.Address), nil
	}
	if t.Cluster != nil || cmd.Flags().Changed("context") {
		return adminOf(cmd)
	}
	return nil, nil
}
