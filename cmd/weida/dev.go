package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"weida/broker"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/fsync"
)

// defaultDev is where `dev` keeps its nodes.
const defaultDev = "weida-dev"

// devNodes is how many nodes the first `dev` in a directory starts, unless --nodes says otherwise.
const devNodes = 3

// devNodesMax bounds the nodes of one machine.
const devNodesMax = 9

func newDev() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "run a local cluster for development",
		Long: "Runs nodes on the loopback interface, with the same code and authentication as serve, and creates\n" +
			"the queue demo. In a cluster each node is a separate process with its data in DIR/n1, DIR/n2 and so\n" +
			"on, so you can kill one and bring it back with `dev restart`.\n\n" +
			"The first start creates keys, node files and a context file in DIR. Later starts reuse them.",
		Args: cobra.NoArgs,
	}
	dir := cmd.Flags().String("data", defaultDev, "`DIR` for keys, configuration and data")
	nodes := cmd.Flags().Int("nodes", devNodes,
		"run `N` nodes: 1, or 3 to 9; fixed once the directory exists")
	reset := cmd.Flags().Bool("reset", false, "delete DIR, including its keys and messages, before starting")
	yes := cmd.Flags().Bool("yes", false, "with --reset: skip the confirmation prompt")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *reset {
			if err := forget(*dir, *yes); err != nil {
				return err
			}
		}
		con := openConsole(cmd)
		defer con.close()
		n, err := devCount(*dir, *nodes, cmd.Flags().Changed("nodes"))
		switch {
		case err != nil:
			return err
		case n == 1:
			return dev(cmd.Context(), con, *dir)
		}
		return devFleet(cmd.Context(), con, *dir, n)
	}
	cmd.AddCommand(newDevRestart())
	return cmd
}

// devCount is how many nodes there are to be: as many as the directory has, else as many as were asked for.
func devCount(dir string, nodes int, asked bool) (int, error) {
	switch {
	case nodes == 2:
		return 0, errors.New("--nodes 2: a cluster of two nodes is not supported, because it cannot survive the loss of " +
			"either; nothing was started; use 1 or 3")
	case nodes < 1 || nodes > devNodesMax:
		return 0, fmt.Errorf("--nodes must be 1, or 3 to %d; nothing was started", devNodesMax)
	}
	var first nodeFile
	have := 0
	switch err := readYAML(nodeConfig(dir, 1), &first); {
	case err == nil:
		have = max(len(first.Seeds), 1)
	case !errors.Is(err, fs.ErrNotExist):
		return 0, err
	}
	if have > 0 && asked && have != nodes {
		return 0, fmt.Errorf("%s was made with %d nodes, not %d; nothing was started; use --reset to delete it, or "+
			"choose another --data", dir, have, nodes)
	}
	if have > 0 {
		return have, nil
	}
	return nodes, nil
}

// nodeName and nodeConfig are what the nodes of a directory, from 1, are called, and their node files.
func nodeName(i int) string { return fmt.Sprintf("n%d", i) }

func nodeConfig(dir string, i int) string { return filepath.Join(dir, nodeName(i)+".yaml") }

func dev(ctx context.Context, con *console, dir string) error {
	config, contextPath := nodeConfig(dir, 1), filepath.Join(dir, "context.yaml")
	if err := prepare(dir, config); err != nil {
		return err
	}
	// The context file is written last: without it nothing was ever made here.
	_, made := os.Lstat(contextPath)
	return serve(ctx, config, func(n *broker.Node, f *nodeFile) error {
		listen, admin := n.Addr().String(), n.AdminAddr().String()
		if f.Listen != listen || f.Admin != admin { // the ports that were free are kept for the next start
			f.Listen, f.Admin = listen, admin
			if err := writeYAML(config, f); err != nil {
				return err
			}
		}
		if errors.Is(made, fs.ErrNotExist) {
			if err := n.MakeQueue(ctx, "demo", control.QueueSpec{}); err != nil {
				return err
			}
		}
		c := contextFile{
			Addresses: []string{listen}, Nodes: []string{n.Fingerprint().String()}, Admin: "http://" + admin,
			Keys: "keys", Name: "client",
		}
		if err := writeYAML(contextPath, c); err != nil {
			return err
		}
		announce(con.out, n, dir, contextPath)
		return nil
	})
}

// announce prints lines that work as they stand.
func announce(w io.Writer, n *broker.Node, dir, contextPath string) {
	with, me := "", self()
	if dir != defaultDev || os.Getenv("WEIDA_CONTEXT") != "" {
		with = " --context " + quoted(contextPath)
	}
	data := filepath.Join(dir, "n1")
	fmt.Fprintf(w, "weida n1 is ready at %v, loopback only, data in %s\n\n", n.Addr(), data)
	if !hasDemo(n) { // somebody deleted it, and that stays so
		fmt.Fprintf(w, "a queue   %s create queue demo%s --wait   # it was deleted\n", me, with)
	}
	fmt.Fprintf(w, "publish   %s pub demo 'hello'%s --want stored:flushed\n", me, with)
	fmt.Fprintf(w, "a file    %s pub demo%s --file README.md --want stored:flushed\n", me, with)
	fmt.Fprintf(w, "consume   %s sub demo%s --count 2\n", me, with)
	fmt.Fprintf(w, "kill -9   kill -9 $(cat %s)     # then start dev again: acknowledged messages survive\n",
		quoted(filepath.Join(data, "pid")))
	fmt.Fprintf(w, "look      %s log stat %s\n", me, quoted(data))
	fmt.Fprintf(w, "admin     http://%v/     # a page for your browser\n\nCtrl-C stops the node cleanly.\n",
		n.AdminAddr())
}

func hasDemo(n *broker.Node) bool {
	return slices.ContainsFunc(n.Registry().Queues, func(q control.Queue) bool {
		return q.Metadata.Name == "demo" && q.Metadata.DeletionTimestamp == 0
	})
}

// quoted is a path as a shell takes it.
func quoted(path string) string {
	if strings.ContainsFunc(path, func(r rune) bool { return !strings.ContainsRune(plain, r) }) {
		return "'" + strings.ReplaceAll(path, "'", `'\''`) + "'"
	}
	return path
}

// plain are the characters that mean nothing to a shell.
const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789/._-+=:@%"

// prepare makes keys and the node file, once.
func prepare(dir, config string) error {
	files := fsync.OS()
	keys := filepath.Join(dir, "keys")
	if err := fsync.MkdirAll(files, keys); err != nil {
		return err
	}
	id, err := endpoint.LoadOrCreateIdentity(files, keys, "client")
	if err != nil {
		return err
	}
	var f nodeFile
	err = readYAML(config, &f)
	if err == nil && f.Admin == "" { // of an earlier version
		f.Admin = "127.0.0.1:0"
		return writeYAML(config, f)
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return writeYAML(config, nodeFile{
		Name: "n1", Data: "n1", Listen: "127.0.0.1:0", Admin: "127.0.0.1:0",
		Trust: []trustEntry{{id.Fingerprint().String(), string(endpoint.RoleAdmin)}},
	})
}

// forget removes a dev directory, and nothing else, and says what that was. On a terminal it asks before.
func forget(dir string, yes bool) error {
	_, err := os.Lstat(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if _, err := os.Lstat(filepath.Join(dir, "n1.yaml")); err != nil {
		return fmt.Errorf("%s has no n1.yaml, so dev did not create it; nothing was removed", dir)
	}
	for i := 1; i <= devNodesMax; i++ {
		lock, err := fsync.OS().Lock(filepath.Join(dir, nodeName(i), "LOCK"))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("%w; nothing was removed; stop the running node first", err)
		}
		if err == nil {
			defer func() { _ = lock.Close() }() // its file is gone by then
		}
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return fmt.Errorf("%w; nothing was removed", err)
	}
	var names []string
	for _, e := range entries {
		names = append(names, e.Name())
	}
	what := fmt.Sprintf("%s and its contents (%s): the keys, and every queue and message",
		dir, strings.Join(names, ", "))
	if terminal(os.Stdin) {
		if err := confirm(yes, "Remove "+what+" permanently?"); err != nil {
			return err
		}
	}
	if err := os.RemoveAll(dir); err != nil {
		return fmt.Errorf("%w; some of %s is removed, the rest is not; no node was started", err, dir)
	}
	fmt.Printf("removed %s\n", what)
	return nil
}
