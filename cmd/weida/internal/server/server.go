// Package server runs a node as a process: its settings, log, pid file, memory limit and service manager. It also
// opens stopped nodes for a recovery.
package server

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"weida/broker"
	"weida/broker/api/status"
	"weida/broker/connector/amqp"
	"weida/broker/connector/driver"
	"weida/broker/connector/jetstream"
	"weida/broker/connector/kafka"
	"weida/broker/connector/rabbitmq"
	"weida/broker/endpoint/peer"
	"weida/cmd/weida/internal/exit"
	"weida/cmd/weida/internal/nodefile"
	"weida/fsync"
	"weida/internal/host/asynclog"
)

// connectorDrivers are the other brokers that a node can connect to. Only this command links their client libraries.
var connectorDrivers = []driver.Driver{rabbitmq.Driver{}, amqp.Driver{}, kafka.Driver{}, jetstream.Driver{}}

// spareDescriptors are reserved for the store, so that it keeps working when clients use up all other descriptors.
const spareDescriptors = 64

// Run runs the node of a configuration file until ctx ends or its storage fails. It calls ready once
// the node serves.
func Run(ctx context.Context, config string, version status.Version, ready func(*broker.Node, *nodefile.File) error,
) error {
	return RunWithSetUp(ctx, config, version, nil, ready)
}

// RunWithSetUp is Run for a node whose applications wait until setUp is closed; see broker.Config.SetUp.
func RunWithSetUp(ctx context.Context, config string, version status.Version, setUp <-chan struct{},
	ready func(*broker.Node, *nodefile.File) error,
) error {
	var f nodefile.File
	if err := nodefile.Read(config, &f); err != nil {
		return err
	}
	return RunFile(ctx, config, &f, version, setUp, ready)
}

// RunFile is RunWithSetUp for a file that has been read.
func RunFile(ctx context.Context, config string, f *nodefile.File, version status.Version, setUp <-chan struct{},
	ready func(*broker.Node, *nodefile.File) error,
) (err error) {
	c, err := Config(f, config)
	if err != nil {
		return fmt.Errorf("%s: %w; nothing was started", config, err)
	}
	mark := startMarkOf(c.KeyFile)
	if err := mark.check(c.Dir, f, time.Now()); err != nil {
		return err
	}
	if err := fsync.KeepDescriptors(spareDescriptors); err != nil {
		return fmt.Errorf("%w; nothing was started; raise the limit of open files (ulimit -n)", err)
	}
	if err := fsync.MkdirAll(fsync.OS(), filepath.Dir(c.Dir)); err != nil {
		return err
	}
	defer broker.TuneCollector()()
	log, closeLog := openNodeLog(f.LogFormat)
	defer closeLog()
	if c.Connectors != "" {
		if err := fsync.MkdirAll(fsync.OS(), c.Connectors); err != nil {
			log.Warn("cannot create connectors.dir; connectors that name files cannot run on this node", "err", err)
		}
	}
	limit := func() uint64 { return lowerLimit(uint64(f.Memory), ownMemoryLimit()) }
	defer followMemoryLimit(log, limit, memoryLimitEvery)()
	c.Memory = int64(lowerLimit(limit(), machineMemory()))
	c.Version, c.Wait, c.Drivers, c.Log = version, ctx, connectorDrivers, log
	c.SetUp, c.FileKeys = setUp, f.Keys()
	for _, why := range f.Ignored() {
		log.Warn("a setting of the node file has no effect", "why", why)
	}
	log.Info("node starting", "name", f.Name, "version", version.Version, "commit", version.Commit, "data", c.Dir)
	n, err := broker.Open(c)
	if _, ok := errors.AsType[*peer.DisplacedError](err); ok {
		return exit.With(exit.Displaced, err)
	}
	if _, ok := errors.AsType[*broker.NoSpaceError](err); ok {
		return exit.With(exit.Storage, err)
	}
	if err != nil {
		return HeldBy(c.Dir, err)
	}
	if err := mark.set(); err != nil {
		log.Warn("cannot record the start; a later start on an empty data directory is not refused", "err", err)
	}
	pid := filepath.Join(c.Dir, nodefile.PIDFile)
	if err = writePID(pid); err != nil {
		err = exit.Errorf(exit.Storage, "%w; the node is stopping, and no data is lost; free some space", err)
	} else {
		err = ready(n, f)
	}
	if err == nil {
		log.Info("node started", "name", f.Name, "address", n.Addr().String())
		select {
		case <-ctx.Done():
		case <-n.Failed():
			err = exit.Errorf(exit.Storage, "storage failed and the node stopped: %w; earlier acknowledgements "+
				"hold if the disk kept its data; repair the storage and restart the node", n.Err())
		case <-n.Displaced():
			err = exit.With(exit.Displaced, n.DisplacedBy())
		}
	}
	log.Info("node stopping", "name", f.Name)
	defer log.Info("node stopped", "name", f.Name)
	return errors.Join(err, n.Close(), os.Remove(pid))
}

// writePID uses the store's reserve of descriptors, because a node that serves already may have no other.
func writePID(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	f, err := fsync.OS().Create(path)
	if err != nil {
		return err
	}
	_, err = f.WriteAt([]byte(strconv.Itoa(os.Getpid())+"\n"), 0)
	return errors.Join(err, f.Close())
}

// openNodeLog returns the log of a node on standard error, and a function that closes it. Until then it also takes
// what libraries such as quic-go write with package log.
func openNodeLog(format string) (_ *slog.Logger, closeLog func()) {
	var lines slog.Handler = slog.NewTextHandler(os.Stderr, nil)
	if format == "json" {
		lines = slog.NewJSONHandler(os.Stderr, nil)
	}
	h := asynclog.NewHandler(lines)
	writer, flags := log.Writer(), log.Flags()
	log.SetOutput(slog.NewLogLogger(h, slog.LevelWarn).Writer())
	log.SetFlags(0)
	return slog.New(h), func() {
		h.Close()
		log.SetOutput(writer)
		log.SetFlags(flags)
	}
}
