package broker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"

	"weida/broker/admin"
	"weida/broker/endpoint"
	"weida/broker/internal/session"
)

// adminServer is the HTTP server of the admin API.
type adminServer struct {
	addr    net.Addr
	log     *slog.Logger
	http    *http.Server
	serving sync.WaitGroup
}

// listenAdmin starts the server. It refuses any address outside the loopback interface.
func listenAdmin(c *Config, node admin.Node) (*adminServer, error) {
	host, _, err := net.SplitHostPort(c.Admin)
	if ip := net.ParseIP(host); err != nil || ip == nil || !ip.IsLoopback() {
		return nil, fmt.Errorf("the admin address %q is not a loopback address with a port, such as 127.0.0.1:7444; "+
			"nothing was started; the admin API has no authentication, so it listens on this machine only", c.Admin)
	}
	l, err := net.Listen("tcp", c.Admin)
	if err != nil {
		return nil, &endpoint.AddressError{Addr: c.Admin, Err: err}
	}
	s := &adminServer{addr: l.Addr(), log: c.Log, http: admin.NewServer(admin.NewHandler(node, admin.Options{
		Version: c.Version, Node: c.Name, Profile: c.Profile, Log: c.Log,
	}))}
	s.http.ErrorLog = slog.NewLogLogger(c.Log.Handler(), slog.LevelWarn)
	s.serving.Go(func() {
		if err := s.http.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			s.log.Error("the admin API stopped; queues keep serving", "err", err)
		}
	})
	return s, nil
}

// close gives running requests as long to finish as client sessions get.
func (s *adminServer) close() error {
	ctx, cancel := context.WithTimeout(context.Background(), session.StopTimeout)
	defer cancel()
	err := s.http.Shutdown(ctx)
	if errors.Is(err, context.DeadlineExceeded) {
		s.log.Warn("admin requests did not end in time; their outcome is indeterminate")
		err = nil
	}
	err = errors.Join(err, s.http.Close())
	s.serving.Wait()
	return err
}
