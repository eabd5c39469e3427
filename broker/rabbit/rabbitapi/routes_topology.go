package rabbitapi

// topologyRoutes are those of queues, exchanges, bindings and definitions.
var topologyRoutes = []route{
	{"GET", "queues", (*request).queues},
	{"GET", "queues/detailed", (*request).queues},
	{"GET", "queues/{host}", (*request).queues},
	{"GET", "queues/{host}/{name}", (*request).queue},
	{"GET", "queues/{host}/{name}/bindings", (*request).queueBindings},
	{"PUT", "queues/{host}/{name}", (*request).putQueue},
	{"DELETE", "queues/{host}/{name}", (*request).deleteQueue},
	{"POST", "queues/{host}/{name}/get", (*request).getMessages},

	{"GET", "exchanges", (*request).exchanges},
	{"GET", "exchanges/{host}", (*request).exchanges},
	{"GET", "exchanges/{host}/{name}", (*request).exchange},
	{"GET", "exchanges/{host}/{name}/bindings/source", (*request).bindingsFromExchange},
	{"GET", "exchanges/{host}/{name}/bindings/destination", (*request).bindingsToExchange},
	{"PUT", "exchanges/{host}/{name}", (*request).putExchange},
	{"DELETE", "exchanges/{host}/{name}", (*request).deleteExchange},
	{"POST", "exchanges/{host}/{name}/publish", (*request).publish},

	{"GET", "bindings", (*request).bindings},
	{"GET", "bindings/{host}", (*request).bindings},
	{"GET", "bindings/{host}/e/{name}/{unit}/{target}", bindingRoute((*request).bindingsBetween)},
	{"POST", "bindings/{host}/e/{name}/{unit}/{target}", bindingRoute((*request).bind)},
	{"GET", "bindings/{host}/e/{name}/{unit}/{target}/{key}", bindingRoute((*request).oneBinding)},
	{"DELETE", "bindings/{host}/e/{name}/{unit}/{target}/{key}", bindingRoute((*request).unbind)},

	{"GET", "definitions", (*request).exportDefinitions},
	{"GET", "definitions/{host}", (*request).exportDefinitions},
	{"POST", "definitions", (*request).importDefinitions},
	{"POST", "definitions/{host}", (*request).importDefinitions},
}
