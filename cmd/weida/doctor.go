package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"weida/cmd/weida/doctor"
)

func newDoctor() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "doctor --config FILE|--data DIR",
		Short: "check that this machine is fit to run a node",
		Long: "Measures flush latency and whether it is plausible for the disk, and checks the node's file system,\n" +
			"limits, clock, keys, ports and peers. Each finding comes with a remedy.\n\n" +
			"The only write is a temporary probe file. Checks that would disturb a running node are skipped. The\n" +
			"exit status is 10 if a check fails and 0 otherwise.",
		Example: "  weida doctor --config weida-dev/n1.yaml\n" +
			"  weida doctor --data /var/lib/weida --peer 10.0.0.4:7443 -o json",
		Args: cobra.NoArgs,
	}
	f := addDoctorFlags(cmd)
	output := outputFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		asJSON, err := output()
		if err != nil {
			return err
		}
		t, _, err := f.target(cmd)
		if err != nil {
			return err
		}
		r := doctor.NewReport(doctor.Gather(cmd.Context(), t, tellProgress()))
		if err := cmd.Context().Err(); err != nil {
			return errors.New("interrupted; nothing was changed, and partial results are not shown")
		}
		if asJSON {
			err = json.NewEncoder(os.Stdout).Encode(r)
		} else {
			_, err = os.Stdout.Write(r.Text(columns(os.Stdout)))
		}
		if err == nil && r.Worst == doctor.Fail {
			return &exitError{status: statusUnhealthy}
		}
		return err
	}
	cmd.AddCommand(newDoctorBundle())
	return cmd
}

// doctorFlags say what is looked at.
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

// target is what is looked at, and the node file if one was named.
func (f doctorFlags) target(cmd *cobra.Command) (t doctor.Target, file *nodeFile, err error) {
	t = doctor.Target{Data: *f.data, Peers: *f.peers, Version: buildVersion()}
	switch {
	case (*f.config == "") == (*f.data == ""):
		return t, nil, fmt.Errorf("%s needs exactly one of --config FILE and --data DIR; nothing was checked",
			strings.TrimPrefix(cmd.CommandPath(), "weida "))
	case *f.config == "":
		return t, nil, nil
	}
	file = &nodeFile{}
	if err := readYAML(*f.config, file); err != nil {
		return t, nil, err
	}
	if _, err = file.trust(); err == nil {
		err = file.seeds()
	}
	if err != nil {
		return t, nil, fmt.Errorf("%s: %w; nothing was checked", *f.config, err)
	}
	t.Config, t.Data, t.Name = *f.config, beside(*f.config, file.Data), file.Name
	t.Listen, t.Admin, t.MessageMax, t.Number = file.Listen, file.Admin, file.MessageMax, file.Number
	for _, s := range file.Seeds {
		t.Seeds = append(t.Seeds, doctor.Seed(s))
	}
	return t, file, nil
}

// tellProgress shows what is being done on a terminal, in one line that goes away.
func tellProgress() func(string) {
	if !terminal(os.Stderr) {
		return nil
	}
	return func(what string) { fmt.Fprint(os.Stderr, "\r\x1b[K"+what) }
}

// columns is the width of a terminal; of anything else 120.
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
