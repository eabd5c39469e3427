package admin

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"iter"
	"slices"
	"strconv"
	"strings"

	"weida/broker/access"
	"weida/broker/admin/httpapi"
	"weida/broker/api/harm"
	"weida/broker/api/status"
	"weida/broker/control"
	"weida/broker/wire"
	"weida/broker/wire/amqp/properties"
	"weida/broker/wire/routing"
)

func (s *resourceRoutes) bindingRoutes() []httpapi.Route {
	paging := []httpapi.Param{
		{Name: "limit", Doc: "the most items to return; the default and the most is " + strconv.Itoa(status.BindingsPageMax)},
		{Name: "after", Doc: "the next of the previous page"},
		paramCurrent,
	}
	incoming := httpapi.Param{Name: "incoming", Doc: "1 lists the bindings that lead to the exchange instead"}
	changing := func(path, summary string, remove bool) httpapi.Route {
		params := []httpapi.Param{paramDryRun}
		if remove {
			params = append(params, paramYes)
		}
		return httpapi.JSON(func(c *httpapi.Call) (status.BindResponse, error) { return s.bind(c, remove) }, httpapi.Route{
			Method: "POST", Path: path, Needs: httpapi.ExchangeConsumer, Summary: summary,
			Params: params, Body: status.BindRequest{},
		})
	}
	return []httpapi.Route{
		httpapi.JSON(s.exchangeBindings, httpapi.Route{
			Method: "GET", Path: "/v1/exchanges/{name}/bindings", Needs: httpapi.ExchangeUser,
			Summary: "list an exchange's bindings by target and key", Params: append(slices.Clone(paging), incoming),
		}),
		changing("/v1/exchanges/{name}/bindings", "add bindings, all or none; needs admin on each target", false),
		changing("/v1/exchanges/{name}/unbind", "remove bindings, all or none; needs admin on each target", true),
		httpapi.JSON(s.route, httpapi.Route{
			Method: "GET", Path: "/v1/exchanges/{name}/route", Needs: httpapi.ExchangeUser,
			Summary: "list the queues that a routing key reaches",
			Params: []httpapi.Param{
				{Name: "key", Doc: "the routing key; the default is the empty key"},
				{Name: "headers", Doc: "the message's headers, and any property that is hashed: a JSON object of strings"},
			},
		}),
		httpapi.JSON(s.queueBindings, httpapi.Route{
			Method: "GET", Path: "/v1/queues/{name}/bindings", Needs: httpapi.QueueUser,
			Summary: "list the bindings that lead to a queue, by exchange and key", Params: paging,
		}),
	}
}

// bind answers a bind or an unbind.
func (s *resourceRoutes) bind(c *httpapi.Call, remove bool) (a status.BindResponse, err error) {
	verb := "bind"
	if remove {
		verb = "unbind"
	}
	c.Note("verb", verb)
	c.Note("kind", string(control.KindExchange))
	c.Note("name", c.Name)
	if a.DryRun, err = c.Flag(paramDryRun.Name); err != nil {
		return a, err
	}
	if err := s.changes.begin(c); err != nil {
		return a, err
	}
	defer s.changes.end(c)
	command, err := s.readBind(c, remove)
	if err != nil {
		return a, err
	}
	if remove {
		if a.Warnings, err = s.admitUnbind(c, &command, a.DryRun); err != nil {
			return a, err
		}
	}
	ctx, cancel := s.changes.withTimeout(c)
	defer cancel()
	res, err := s.node.Bind(ctx, command, a.DryRun)
	if !a.DryRun {
		s.changes.count(res, err)
	}
	switch {
	case err != nil:
		return a, notAnswered(err)
	case res.Err != nil:
		return a, refusedBind(res.Err)
	}
	c.Note("count", strconv.Itoa(res.Bindings))
	c.Audit.Unchanged = !res.Changed
	a.Changed, a.Count, a.ResourceVersion = res.Changed, res.Bindings, res.Exchange.Metadata.ResourceVersion
	return a, nil
}

// admitUnbind returns what goes with some bindings, and refuses that without the caller's consent.
func (s *resourceRoutes) admitUnbind(c *httpapi.Call, command *control.Bind, dry bool) (warnings []string, _ error) {
	if !dry {
		if err := s.catchUp(c); err != nil {
			return nil, err
		}
	}
	v, err := s.judge(c, harm.Change{Unbind: command})
	if err == nil && !dry {
		err = requireConsent(c, v.Harms)
	}
	return v.Sentences(), err
}

// readBind returns the command that a request's body asks for, if it is valid and the caller may send it.
func (s *resourceRoutes) readBind(c *httpapi.Call, remove bool) (control.Bind, error) {
	var r status.BindRequest
	body, err := readBody(c.Request, new(bytes.Buffer))
	if err == nil {
		done := s.beginParsing(body)
		err = httpapi.Unmarshal(body, &r)
		done()
	}
	if err != nil {
		return control.Bind{}, err
	}
	c.Note("spec", strings.TrimSpace(string(httpapi.Encode(r))))
	command := control.Bind{Exchange: c.Name, Remove: remove, Bindings: r.Bindings}
	command.AbsentNodes = httpapi.AbsentNodes(c.Request)
	if err := command.Validate(); err != nil {
		return command, refusedBind(err)
	}
	if !r.Restore {
		command.By = c.Caller.Who.Name
	} else if !remove {
		command.IgnoreQuotas = true
	}
	return command, s.mayBind(c, r, remove)
}

// refusedBind converts the registry's refusal of a Bind. It names the resource, which may be any of the targets.
func refusedBind(e *control.Error) *httpapi.Refusal {
	no := refusedBy(e, nil)
	if e.Reason == control.NotFound {
		no.Detail = string(e.Kind) + " " + httpapi.Quoted(e.Name)
	} else if e.Reason == control.Removing {
		no.Detail = string(e.Kind) + " " + httpapi.Quoted(e.Name) + ": " + e.Message
	}
	return no
}

// withResource calls f with the registry's state and the uid of the queue or exchange in the path. The node catches up
// before it reports an unknown name.
func (s *resourceRoutes) withResource(c *httpapi.Call, k *kind, f func(state *control.State, uid uint64)) error {
	if k.Kind == control.KindQueue {
		uid, err := s.queueUID(c)
		if err == nil {
			s.node.ReadState(func(state *control.State) { f(state, uid) })
		}
		return err
	}
	var found bool
	read := func(state *control.State) {
		var uid uint64
		if uid, found = control.RoutesOf(state).Exchange(c.Name); found {
			f(state, uid)
		}
	}
	if s.node.ReadState(read); !found && s.node.CatchUp(c.Context()) {
		s.node.ReadState(read)
	}
	if !found {
		return k.notFound(c.Name)
	}
	return nil
}

func (s *resourceRoutes) route(c *httpapi.Call) (status.RouteResponse, error) {
	a := status.RouteResponse{Exchange: c.Name, Key: c.Query["key"], Queues: []string{}}
	if len(a.Key) > routing.KeyMax {
		return a, httpapi.Bad("key has %d bytes: at most %d are allowed", len(a.Key), routing.KeyMax)
	}
	var headers map[string]string
	if text := c.Query["headers"]; text != "" && json.Unmarshal([]byte(text), &headers) != nil {
		return a, httpapi.Bad("headers is a JSON object of strings, not %q", status.Clip(text))
	}
	var table properties.Table
	for name, value := range headers {
		table.Headers = append(table.Headers, wire.Header{Key: name, Value: value})
	}
	m := routing.Message{Key: a.Key, Header: func(name string) (string, bool) {
		if property, ok := strings.CutPrefix(name, routing.PropertyPrefix); ok && headers[property] != "" {
			return headers[property], true
		}
		return table.Lookup(name)
	}}
	who, err := c.Principal()
	if err != nil {
		return a, err
	}
	var targets []routing.Target
	m.Deferral = new(routing.Deferral)
	for again := true; again && err == nil; again = m.Deferral.Run(m) {
		err = s.withResource(c, exchanges, func(state *control.State, uid uint64) {
			targets, _ = control.RoutesOf(state).RouteMessage(nil, uid, &m) // it fails only if it is deferred
			a.Routable = len(targets) > 0
		})
	}
	for _, t := range targets {
		if httpapi.MaySee(who, t.Name) {
			a.Queues = append(a.Queues, t.Name)
		}
	}
	slices.Sort(a.Queues)
	return a, err
}

func (s *resourceRoutes) exchangeBindings(c *httpapi.Call) (status.BindingList, error) {
	incoming, err := c.Flag("incoming")
	if err != nil {
		return status.BindingList{}, err
	}
	return s.listBindings(c, exchanges, incoming)
}

func (s *resourceRoutes) queueBindings(c *httpapi.Call) (status.BindingList, error) {
	return s.listBindings(c, queues, true)
}

// listBindings serves a page of the bindings that lead to the resource in the path, or from it.
func (s *resourceRoutes) listBindings(c *httpapi.Call, k *kind, incoming bool) (list status.BindingList, err error) {
	page := bindingsPage{incoming: incoming}
	if page.limit, err = pageLimit(c, status.BindingsPageMax); err != nil {
		return list, err
	}
	if page.after, err = parseBindingCursor(c.Query["after"]); err != nil {
		return list, err
	}
	if err := s.awaitCurrent(c); err != nil {
		return list, err
	}
	if page.who, err = c.Principal(); err != nil {
		return list, err
	}
	err = s.withResource(c, k, func(state *control.State, uid uint64) { list = page.read(state, uid) })
	return list, err
}

// bindingsPage selects bindings of one queue or exchange for a caller.
type bindingsPage struct {
	who      access.Principal
	incoming bool
	after    bindingCursor
	limit    int
}

func (p *bindingsPage) bindings(t *routing.Table, uid uint64) iter.Seq[routing.Binding] {
	if p.incoming {
		return t.To(uid, p.after.end.Name, p.after.key)
	}
	return t.From(uid, p.after.end, p.after.key)
}

func (p *bindingsPage) read(state *control.State, uid uint64) status.BindingList {
	list := status.BindingList{ResourceVersion: state.Version(), Items: []status.BindingStatus{}}
	var last bindingCursor  // of the last item
	var checked routing.End // the end that visible is about
	var visible bool
	for b := range p.bindings(control.RoutesOf(state), uid) {
		other := b.Target
		if p.incoming {
			other = b.Source
		}
		if other.UID != checked.UID {
			checked, visible = other, maySeeEnd(p.who, other)
		}
		if !visible {
			continue
		}
		if len(list.Items) == p.limit {
			list.Next = last.String()
			break
		}
		list.Items, last = append(list.Items, redactBinding(p.who, bindingStatus(state, b))), bindingCursor{other, b.ID()}
	}
	return list
}

func bindingStatus(state *control.State, b routing.Binding) status.BindingStatus {
	why := state.WhyNotRouting(b)
	return status.BindingStatus{Source: b.Source.Name, Binding: control.BindingOf(b), Routes: why == "", Why: why}
}

// bindingCursor is a place in a list of bindings: the end that the path does not name, and the binding's ID.
type bindingCursor struct {
	end routing.End
	key string
}

// String joins the parts with newlines, which no name or key has.
func (c bindingCursor) String() string {
	return base64.RawURLEncoding.EncodeToString([]byte(strconv.FormatBool(c.end.Exchange) + "\n" + c.end.Name + "\n" +
		c.key))
}

func parseBindingCursor(text string) (bindingCursor, error) {
	if text == "" {
		return bindingCursor{}, nil
	}
	b, undecodable := base64.RawURLEncoding.DecodeString(text)
	parts := strings.Split(string(b), "\n")
	exchange, err := strconv.ParseBool(parts[0])
	if cmp.Or(undecodable, err) != nil || len(parts) != 3 {
		return bindingCursor{}, httpapi.Bad("after is the next of the previous page, not %q", status.Clip(text))
	}
	return bindingCursor{routing.End{Name: parts[1], Exchange: exchange}, parts[2]}, nil
}
