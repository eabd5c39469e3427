//go:build full

package backup

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"weida/broker"
	"weida/broker/api/adminclient"
	"weida/broker/api/status"
	"weida/broker/client"
	"weida/broker/control"
	"weida/broker/endpoint"
	"weida/broker/endpoint/peer"
	"weida/broker/wire"
	"weida/cmd/weida/internal/nodefile"
	"weida/cmd/weida/internal/remote"
	"weida/cmd/weida/internal/server"
	"weida/cmd/weida/internal/setup"
	"weida/fuzz/testbed/inprocess"
	"weida/fuzz/testbed/virtual"
)

// site is three nodes that run from the folders of `weida init`, and the folder of the application "shop".
type site struct {
	*inprocess.Cluster
	folders, shop, backup string
	admin                 remote.Cluster
}

// startSite starts a cluster with the queues orders and single, and takes a backup. Each has the message "saved".
func startSite(t *testing.T) *site {
	s := &site{Cluster: inprocess.New(t, 3)}
	s.folders, s.shop = filepath.Join(s.Dir, "cluster"), filepath.Join(s.Dir, "shop")
	s.backup = filepath.Join(s.Dir, "backup")
	var nodes []string
	for i := range 3 {
		nodes = append(nodes, fmt.Sprintf("n%d=%s:%d", i+1, virtual.Host(t), 7443+10*i))
	}
	s.use(setup.Init(&setup.Layout{Out: s.folders, AMQP: true}, nodes))
	s.StartAll()
	history := control.HistoryLimits{Age: control.Duration(24 * time.Hour)}
	s.MakeQueue("orders", control.QueueSpec{Replicas: 3, History: history})
	s.MakeQueue("single", control.QueueSpec{Replicas: 1, Placement: control.PlacementSpec{Nodes: []string{"n3"}}})
	s.MakeExchange("events", control.ExchangeFanout, control.Binding{Queue: "orders"})
	all := []string{"*"}
	_, err := setup.AddClient(s.Ctx, s.admin, s.shop, "shop", control.ClientSpec{
		Role: "client", Publish: all, Consume: all, Exchanges: control.ExchangePermissions{Publish: all},
	})
	s.Check(err)
	conn := s.connect(s.shop)
	for _, queue := range []string{"orders", "single"} {
		s.publish(conn, queue, "saved")
	}
	_, err = Take(s.Ctx, s.admin, Options{Out: s.backup, Timeout: time.Minute})
	s.Check(err)
	return s
}

// use takes the nodes' configurations and the admin's context from written folders.
func (s *site) use(written setup.Cluster, err error) {
	s.T.Helper()
	s.Check(err)
	s.admin, s.folders = remote.Cluster{ContextFlag: written.Context}, filepath.Dir(filepath.Dir(written.Context))
	s.Configs = nil
	for _, n := range written.Nodes {
		s.Configs = append(s.Configs, s.configOf(n.Config))
	}
}

func (s *site) configOf(path string) broker.Config {
	var f nodefile.File
	s.Check(nodefile.Read(path, &f))
	c, err := server.Config(&f, path)
	s.Check(err)
	c.Wait, c.RabbitMQAPI = s.Ctx, true
	c.AllowVolatileData = true // the temporary directory may be in memory
	return c
}

// lose stops the nodes, and writes the folders of the cluster that replaces them. It returns the old configurations.
func (s *site) lose() (old []broker.Config) {
	s.StopAll()
	old = s.Configs
	s.use(setup.InitRestored(&setup.Layout{Out: s.folders + "+"}, s.folders, nil))
	return old
}

func (s *site) restore(o RestoreOptions) *Report {
	s.T.Helper()
	s.Until("it is founded", func() bool { return s.Any().Registry().ClusterVersion == control.MaxClusterVersion })
	o.Timeout = time.Minute
	report, err := Restore(s.Ctx, s.admin, s.backup, o)
	s.Check(err)
	return report
}

func (s *site) api() *adminclient.Client {
	api, err := s.admin.Admin()
	s.Check(err)
	return api
}

func (s *site) connect(folder string) *client.Client {
	s.T.Helper()
	conn, err := client.Connect(s.Ctx, filepath.Join(folder, "context.yaml"))
	s.Check(err)
	s.T.Cleanup(conn.Close)
	return conn
}

func (s *site) publish(conn *client.Client, queue, body string) client.Result {
	s.T.Helper()
	r, err := conn.Publish(s.Ctx, queue, []byte(body))
	s.Check(err)
	return r
}

func (s *site) bodies(queue string) (list []string) {
	for d := range s.Each(s.connect(s.shop).Peek(s.Ctx, queue, client.PeekOptions{})) {
		list = append(list, string(s.Body(d)))
	}
	return list
}

// shopLogin returns the application's token and its authority.
func (s *site) shopLogin() (string, *tls.Config) {
	token, err := os.ReadFile(filepath.Join(s.shop, "token"))
	s.Check(err)
	ca, err := os.ReadFile(filepath.Join(s.shop, "ca.pem"))
	s.Check(err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	return strings.TrimSpace(string(token)), &tls.Config{RootCAs: roots}
}

// post publishes over HTTP through a node.
func (s *site) post(node int, body string) (code int, answer string) {
	token, secure := s.shopLogin()
	address := "https://" + s.Configs[node].HTTPS.Listen + "/v1/exchanges/events/messages"
	request, err := http.NewRequestWithContext(s.Ctx, http.MethodPost, address, strings.NewReader(body))
	s.Check(err)
	request.Header.Set("Authorization", "Bearer "+token)
	return s.send(request, secure)
}

// askManagementAPI returns the status of a request to RabbitMQ's management API.
func (s *site) askManagementAPI() int {
	token, secure := s.shopLogin()
	address := "https://" + s.Configs[0].HTTPS.Listen + "/api/whoami"
	request, err := http.NewRequestWithContext(s.Ctx, http.MethodGet, address, nil)
	s.Check(err)
	request.SetBasicAuth("shop", token)
	code, _ := s.send(request, secure)
	return code
}

func (s *site) send(request *http.Request, secure *tls.Config) (code int, answer string) {
	response, err := virtual.HTTP(secure).Do(request)
	s.Check(err)
	defer response.Body.Close()
	b, err := io.ReadAll(response.Body)
	s.Check(err)
	return response.StatusCode, string(b)
}

// logIn opens an AMQP connection to a node, and closes it.
func (s *site) logIn(node int) error {
	token, secure := s.shopLogin()
	address := url.URL{Scheme: "amqps", User: url.UserPassword("shop", token), Host: s.Configs[node].AMQP.Listen}
	conn, err := amqp091.DialConfig(address.String(), amqp091.Config{Dial: virtual.Dial, TLSClientConfig: secure})
	if err != nil {
		return err
	}
	return conn.Close()
}

// checkRefused checks that every way in gets an error that applications retry.
func (s *site) checkRefused(when string) {
	s.T.Helper()
	for node := range s.Nodes {
		code, answer := s.post(node, "early")
		if code != http.StatusServiceUnavailable || !strings.Contains(answer, "restored") {
			s.T.Errorf("%s, HTTP gets %d: %s", when, code, answer)
		}
		if e, ok := errors.AsType[*amqp091.Error](s.logIn(node)); !ok || e.Code != amqp091.ConnectionForced {
			s.T.Errorf("%s, an AMQP login gets %v", when, e)
		}
	}
	if code := s.askManagementAPI(); code != http.StatusServiceUnavailable {
		s.T.Errorf("%s, the management API answers with %d", when, code)
	}
	shop := s.connect(s.shop)
	defer shop.Close()
	r, err := shop.Publish(s.Ctx, "orders", nil)
	if e, ok := errors.AsType[*endpoint.UnreachableError](err); !ok || e.TurnedAway() || r.Outcome != client.Refused ||
		!strings.Contains(err.Error(), "being restored") {
		s.T.Errorf("%s, the Go client gets %v", when, err)
	}
	admin := s.connect(filepath.Join(s.folders, "admin"))
	_, toQueue := admin.Publish(s.Ctx, "orders", nil)
	_, toExchange := admin.PublishToExchange(s.Ctx, "events", client.Message{AllowUnroutable: true})
	_, consuming := admin.Consumer(s.Ctx, "orders", client.ConsumerOptions{})
	for _, err := range []error{toQueue, toExchange, consuming} {
		if !adminclient.HasCode(err, wire.NotReady) {
			s.T.Errorf("%s, a program with the admin's key gets %v", when, err)
		}
	}
	if !s.waitsForRestore() {
		s.T.Errorf("%s, the status has no notice", when)
	}
}

func (s *site) waitsForRestore() bool {
	cluster, err := s.api().Cluster(s.Ctx)
	s.Check(err)
	return slices.ContainsFunc(cluster.Notices, func(n status.Notice) bool { return n.Reason == status.ReasonRestoring })
}

func TestRestoredClusterRefusesApplicationsUntilTheEnd(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		s := startSite(t)
		s.lose()
		s.StartAll()
		s.Until("the cluster is founded", s.waitsForRestore)
		s.checkRefused("before the restore")
		if report := s.restore(RestoreOptions{SkipExchanges: true}); !report.Restoring {
			t.Errorf("a restore without bindings reports %+v", report)
		}
		s.checkRefused("without bindings")
		s.restore(RestoreOptions{NoFinish: true})
		s.StopAll()
		s.StartAll()
		s.checkRefused("after a restart")

		_, err := Finish(s.Ctx, s.admin, s.backup)
		s.Check(err)
		for node := range s.Nodes {
			s.Check(s.logIn(node))
			if code, answer := s.post(node, fmt.Sprint(node)); code != http.StatusOK {
				t.Errorf("HTTP gets %d: %s", code, answer)
			}
		}
		s.StopAll()
		s.StartAll()
		s.Until("the queue is served", func() bool { code, _ := s.post(0, "3"); return code == http.StatusOK })
		if got := s.bodies("orders"); !slices.Equal(got, []string{"saved", "0", "1", "2", "3"}) || s.waitsForRestore() {
			t.Errorf("the queue has %q", got)
		}
	})
}

func TestGoProgramsOutlastTheLossOfTheirCluster(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		s := startSite(t)
		conn := s.connect(s.shop)
		for range 3 { // the client learns high terms
			s.Restart(2)
			s.Until("single is served", func() bool {
				_, err := conn.Publish(s.Ctx, "single", []byte("lost"))
				return err == nil
			})
		}
		numbered := s.Producer(conn, "orders", client.ProducerOptions{
			ID: "p", Want: wire.Stored(wire.Flushed), Patience: time.Hour,
		})
		s.Publish(numbered, client.Message{Bytes: []byte("lost")})
		var lease client.Settlement
		for d := range s.Each(conn.Receive(s.Ctx, "orders", client.ReceiveOptions{Max: 1, Wait: time.Minute})) {
			lease = client.Settlement{Receipt: d.Receipt(), Verb: wire.Accept}
		}
		reader, err := conn.Read(s.Ctx, "orders", client.ReadOptions{From: wire.Start{Kind: wire.StartLast}})
		s.Check(err)
		record, err := reader.Next(s.Ctx)
		s.Check(err)
		reader.Close()

		// The worker holds the first message of single across the loss, and then accepts it.
		ctx, stop := context.WithCancel(s.Ctx)
		handled, restored := make(chan string, 10), make(chan struct{})
		var worker sync.WaitGroup
		defer worker.Wait()
		defer stop()
		worker.Go(func() {
			err := conn.Work(ctx, "single", func(_ context.Context, job client.Job) error {
				handled <- string(job.Body)
				<-restored
				return nil
			})
			if ctx.Err() == nil {
				t.Errorf("the worker ended with %v", err)
				close(handled)
			}
		})
		<-handled

		s.lose()
		time.Sleep(time.Minute)
		s.StartAll()
		time.Sleep(time.Minute)
		s.restore(RestoreOptions{})
		close(restored)
		s.publish(conn, "single", "new")
		if got := []string{<-handled, <-handled}; !slices.Equal(got, []string{"saved", "new"}) {
			t.Errorf("after the restore, the worker got %q", got)
		}

		for d := range s.Each(conn.Receive(s.Ctx, "orders", client.ReceiveOptions{Max: 1, Wait: time.Minute})) {
			if now := d.Receipt(); now.Offset != lease.Offset || now.Group <= lease.Group<<20 || now.Term <= lease.Term<<20 {
				t.Errorf("the receipt was %+v, and is %+v", lease.Receipt, now)
			}
		}
		codes, err := conn.Settle(s.Ctx, "orders", []client.Settlement{lease})
		if err != nil || codes[0] != wire.StaleSettle {
			t.Errorf("an old receipt gets %v, %v", codes, err)
		}
		from := wire.Start{Kind: wire.StartCursor, Cursor: record.Cursor}
		reader, err = conn.Read(s.Ctx, "orders", client.ReadOptions{From: from})
		s.Check(err)
		_, err = reader.Next(s.Ctx)
		reader.Close()
		if gap, _ := errors.AsType[*wire.Gap](err); gap == nil || gap.Reason != wire.GapReplaced || gap.From != 1 {
			t.Errorf("the cursor after the lost message gets %v", err)
		}
		// The queue has lost a message that it had confirmed to this producer, which must learn of that.
		r, err := numbered.Publish(s.Ctx, client.Message{Bytes: []byte("next")})
		if _, ended := numbered.Publish(s.Ctx, client.Message{}); r.Outcome == client.OK ||
			!adminclient.HasCode(ended, wire.UnknownProducer) {
			t.Errorf("a producer with an id gets %+v, %v", r, err)
		}
		if got := s.bodies("orders"); !slices.Equal(got, []string{"saved"}) {
			t.Errorf("orders has %q", got)
		}
	})
}

// awaitExit starts a node that must find itself out of its cluster.
func (s *site) awaitExit(c broker.Config) {
	s.T.Helper()
	n, err := broker.Open(c)
	if err == nil {
		select {
		case <-n.Displaced():
		case <-time.After(10 * time.Second):
		}
		err = n.DisplacedBy()
		s.Check(n.Close())
	}
	if _, ok := errors.AsType[*peer.DisplacedError](err); !ok {
		s.T.Errorf("%s on %s: %v, want that it is out of the cluster", c.Name, c.Dir, err)
	}
}

func TestNodesOfLostClustersStayOut(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		s := startSite(t)
		first := s.lose()
		s.StartAll()
		s.restore(RestoreOptions{})
		conn := s.connect(s.shop)
		term := s.publish(conn, "orders", "a").Term
		for _, c := range first[:2] { // one of them dials, and one announces itself
			c.Listen, c.API, c.Monitor, c.HTTPS, c.AMQP = s.FreeAddr(), "", "", broker.HTTPSListener{}, broker.AMQPListener{}
			s.awaitExit(c)
		}
		if r := s.publish(conn, "orders", "b"); r.Term != term {
			t.Errorf("the term went from %d to %d", term, r.Term)
		}

		s.Stop(2)
		oldData, newData := s.Configs[2], first[2]
		oldData.Dir, newData.Dir = newData.Dir, oldData.Dir
		for _, c := range []broker.Config{oldData, newData, first[2], first[2]} {
			s.awaitExit(c)
		}
		s.Start(2)
		s.publish(conn, "single", "c")

		second := s.lose()
		s.StartAll()
		s.restore(RestoreOptions{})
		s.Stop(0)
		s.awaitExit(second[0])
		s.Start(0)
		s.publish(conn, "orders", "d")
		if got := s.bodies("orders"); !slices.Equal(got, []string{"saved", "d"}) {
			t.Errorf("orders has %q", got)
		}
	})
}

// An operator may start a folder of `init --restore` by mistake.
func TestOneRestoredNodeStopsNoCluster(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		s := startSite(t)
		written, err := setup.InitRestored(&setup.Layout{Out: s.folders + "+"}, s.folders, nil)
		s.Check(err)
		s.Stop(1)
		s.Configs[1] = s.configOf(written.Nodes[1].Config)
		s.Start(1)
		time.Sleep(30 * time.Second)
		for _, n := range s.Nodes {
			s.Check(n.DisplacedBy())
		}
		s.publish(s.connect(s.shop), "orders", "a")
	})
}

func TestRestoredClusterGrowsAndKeepsOldAMQPDefaults(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		s := startSite(t)
		s.lose()
		s.StartAll()
		s.restore(RestoreOptions{NoFinish: true})
		_, err := s.api().FinishRestore(s.Ctx, 7)
		s.Check(err)
		e := setup.Enrolment{Verb: control.NodeAdd, Layout: &setup.Layout{Out: s.folders}}
		s.Check(e.Prepare(s.Ctx, s.admin, fmt.Sprintf("n4=%s:7473", virtual.Host(t))))
		added, err := e.Run(s.Ctx)
		s.Check(err)
		s.Configs, s.Nodes = append(s.Configs, s.configOf(added.Config)), append(s.Nodes, nil)
		s.Start(3)
		s.Until("the new node serves", func() bool { code, _ := s.post(3, "a"); return code == http.StatusOK })
		_, err = Take(s.Ctx, s.admin, Options{Out: s.backup, Force: true, Timeout: time.Minute})
		s.Check(err)

		s.lose() // the node that has joined becomes a seed
		s.StartAll()
		s.restore(RestoreOptions{})
		if state, err := s.api().Restore(s.Ctx); err != nil || *state != (status.Restore{AMQPSince: 7}) {
			t.Errorf("the state is %+v, %v", state, err)
		}
		if got := s.bodies("orders"); len(s.Any().Registry().Nodes) != 4 || !slices.Equal(got, []string{"saved", "a"}) {
			t.Errorf("orders has %q", got)
		}
	})
}

func TestTokensOutlastTheLossOfTheNodesKeys(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		s := startSite(t)
		s.StopAll()
		var nodes []string
		for _, c := range s.Configs {
			nodes = append(nodes, c.Name+"="+c.Listen)
		}
		s.Check(os.RemoveAll(filepath.Join(s.folders, "n2")))
		layout := &setup.Layout{Out: s.folders + "+"}
		for want, args := range map[string][]string{
			"has the folders of 2":           nil,
			"where applications look for it": {"n1=127.0.0.1:7443"},
		} {
			if _, err := setup.InitRestored(layout, s.folders, args); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%q: %v, want %q", args, err, want)
			}
		}
		s.use(setup.InitRestored(layout, s.folders, nodes))
		s.StartAll()
		s.restore(RestoreOptions{})
		s.Check(s.logIn(1))
		if code, answer := s.post(1, "a"); code != http.StatusOK {
			t.Errorf("HTTP gets %d: %s", code, answer)
		}
	})
}
