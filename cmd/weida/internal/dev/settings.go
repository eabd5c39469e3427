package dev

import (
	"errors"
	"fmt"

	"weida/cmd/weida/internal/nodefile"
)

// Settings are written into the node files, where they stay for later starts. Zero values change nothing.
type Settings struct {
	Memory *int64 // the memory budget; 0 removes it
	Redo   *bool
	// Listen and AMQP are the addresses of n1. Each further node has the next port.
	Listen, AMQP nodefile.Address
	NoGuest      bool // the password guest no longer lets the user guest in
	volatile     bool // the directory is on a mount that keeps nothing through a power cut
}

// check returns why a cluster of some nodes cannot have the settings. login says that a password was stated.
func (s Settings) check(nodes int, login bool) error {
	const portMax = 65535
	l, a := s.Listen, s.AMQP
	switch {
	case l.Host != "" && !l.Loopback():
		return fmt.Errorf("--listen: %s is not a loopback address, and that port has no login", l.Host)
	case a.Host != "" && !a.Loopback() && !login:
		return fmt.Errorf("--amqp: %s is not a loopback address, so it needs --password or WEIDA_DEV_PASSWORD", a.Host)
	case max(l.Port, a.Port)+nodes-1 > portMax:
		return fmt.Errorf("each of the %d nodes takes the next port, so the first must be lower", nodes)
	case l.Host != "" && a.Host != "" && max(l.Port-a.Port, a.Port-l.Port) < nodes:
		return errors.New("the ports of --listen and --amqp overlap, because each node takes the next one")
	}
	return nil
}

// write changes the file of node i, counting from 0, and returns its contents.
func (s Settings) write(config string, i int) (f nodefile.File, err error) {
	if err := nodefile.Read(config, &f); err != nil || s == (Settings{}) {
		return f, err
	}
	next := func(a nodefile.Address, n int) string {
		return nodefile.Address{Host: a.Host, Port: a.Port + n}.String()
	}
	if s.Memory != nil {
		f.Memory = *s.Memory
	}
	if s.Redo != nil {
		f.Redo = *s.Redo
	}
	f.AllowVolatileData = f.AllowVolatileData || s.volatile
	if s.Listen.Host != "" {
		f.Listen, f.Admin = next(s.Listen, i), next(s.Listen, i)
		for n := range f.Seeds {
			f.Seeds[n].Address = next(s.Listen, n)
		}
	}
	if s.AMQP.Host != "" {
		if f.AMQP == nil || f.AMQP.Listen == "" {
			f.AMQP = &nodefile.AMQP{Declare: "admin", Guest: true}
		}
		// A listener on loopback keeps its choice. Any other could have no guest.
		f.AMQP.Guest = s.AMQP.Loopback() && (f.AMQP.Guest || f.AMQP.Plaintext)
		f.AMQP.Listen, f.AMQP.Plaintext = next(s.AMQP, i), !s.AMQP.Loopback()
	}
	if s.NoGuest && f.AMQP != nil {
		f.AMQP.Guest = false
	}
	return f, nodefile.Write(config, f)
}
