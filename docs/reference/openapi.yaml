openapi: 3.1.0
info:
  title: weida admin API
  description: Resources, messages, health and metrics. docs/reference/http.md explains it.
  version: v1
servers:
- url: http://localhost:7444
  description: the loopback port, which needs no key
- url: https://localhost:7443
  description: the api port, on any interface
security:
- key: []
- token: []
- {}
paths:
  /v1/queues:
    get:
      summary: list the resources by name, or watch them
      x-permission: any-key
      parameters:
      - name: limit
        in: query
        description: the most items to return
        schema:
          type: string
      - name: after
        in: query
        description: return only names after this one
        schema:
          type: string
      - name: local
        in: query
        description: 1 asks no other node, so live is set only for what this node serves
        schema:
          type: string
      - name: current
        in: query
        description: 1 refuses the list unless this node has caught up with the control group's leader
        schema:
          type: string
      - name: watch
        in: query
        description: 1 streams every change after resourceVersion, as server-sent events
        schema:
          type: string
      - name: resourceVersion
        in: query
        description: the version after which a watch begins
        schema:
          type: string
      - name: delays
        in: query
        description: 1 also lists the queues of delayed exchanges, as a backup needs; with current=1, give 0 or 1 if there are any
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/QueueList"
            text/event-stream:
              schema:
                type: object
                properties:
                  id:
                    type: string
                  event:
                    type: string
                  data:
                    type: string
                    contentMediaType: application/json
                    contentSchema:
                      $ref: "#/components/schemas/Event"
                required:
                - event
                - data
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
    post:
      summary: create a resource; refused if the name is taken
      x-permission: queue-admin
      parameters:
      - name: expectedVersion
        in: query
        description: refuse unless the resource has this version; 0 means it must not exist
        schema:
          type: string
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: "yes"
        in: query
        description: 1 makes the change although it destroys or weakens something
        schema:
          type: string
      - name: setBy
        in: query
        description: the status.setBy of the new resource, instead of the caller; needs the role admin
        schema:
          type: string
      - name: defaults
        in: query
        description: 1 fills the zero fields of a new queue from its QueueDefaults; for an existing queue, the spec must be the one that /v1/outdated-queues gives
        schema:
          type: string
      - name: keep
        in: query
        description: "with defaults=1: fields that stay zero, such as delivery.ttl, separated by commas"
        schema:
          type: string
      - name: fallbackReplicas
        in: query
        description: "with defaults=1: the replicas if neither the spec nor a default has them, as far as the cluster has nodes"
        schema:
          type: string
      - name: restoredDefaults
        in: query
        description: the status.defaults of the new queue as JSON, as a restore states it; the spec stays exact; needs the role admin
        schema:
          type: string
      - name: ignoreQuotas
        in: query
        description: 1 creates the resource also beyond its quotas, as a restore does; needs the role admin
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/QueueRequest"
      responses:
        "201":
          description: Created
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Queue"
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Queue"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/queues/{name}:
    get:
      summary: get a resource
      x-permission: queue-user
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Queue"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
    put:
      summary: create a resource or change its spec; the same spec again changes nothing
      x-permission: queue-admin
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: expectedVersion
        in: query
        description: refuse unless the resource has this version; 0 means it must not exist
        schema:
          type: string
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: review
        in: query
        description: 1 only lists what the change would destroy or weaken
        schema:
          type: string
      - name: "yes"
        in: query
        description: 1 makes the change although it destroys or weakens something
        schema:
          type: string
      - name: cutHistory
        in: query
        description: 1 is the consent to a spec that keeps less history
        schema:
          type: string
      - name: defaults
        in: query
        description: 1 fills the zero fields of a new queue from its QueueDefaults; for an existing queue, the spec must be the one that /v1/outdated-queues gives
        schema:
          type: string
      - name: keep
        in: query
        description: "with defaults=1: fields that stay zero, such as delivery.ttl, separated by commas"
        schema:
          type: string
      - name: fallbackReplicas
        in: query
        description: "with defaults=1: the replicas if neither the spec nor a default has them, as far as the cluster has nodes"
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/QueueRequest"
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                anyOf:
                - $ref: "#/components/schemas/Queue"
                - $ref: "#/components/schemas/Review"
        "201":
          description: Created
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Queue"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
    delete:
      summary: request the deletion of a resource
      x-permission: queue-admin
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: expectedVersion
        in: query
        description: refuse unless the resource has this version; 0 means it must not exist
        schema:
          type: string
      - name: drainDeadline
        in: query
        description: how long consumers may drain the queue; overrides the spec
        schema:
          type: string
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: review
        in: query
        description: 1 only lists what the change would destroy or weaken
        schema:
          type: string
      - name: "yes"
        in: query
        description: 1 makes the change although it destroys or weakens something
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      responses:
        "202":
          description: Accepted
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Queue"
        "200":
          description: OK
          content:
            application/json:
              schema:
                anyOf:
                - anyOf:
                  - $ref: "#/components/schemas/Revoked"
                  - $ref: "#/components/schemas/Review"
                - $ref: "#/components/schemas/Queue"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/connectors:
    get:
      summary: list the resources by name, or watch them
      x-permission: cluster-viewer
      parameters:
      - name: limit
        in: query
        description: the most items to return
        schema:
          type: string
      - name: after
        in: query
        description: return only names after this one
        schema:
          type: string
      - name: local
        in: query
        description: 1 asks no other node, so live is set only for what this node serves
        schema:
          type: string
      - name: current
        in: query
        description: 1 refuses the list unless this node has caught up with the control group's leader
        schema:
          type: string
      - name: watch
        in: query
        description: 1 streams every change after resourceVersion, as server-sent events
        schema:
          type: string
      - name: resourceVersion
        in: query
        description: the version after which a watch begins
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ConnectorList"
            text/event-stream:
              schema:
                type: object
                properties:
                  id:
                    type: string
                  event:
                    type: string
                  data:
                    type: string
                    contentMediaType: application/json
                    contentSchema:
                      $ref: "#/components/schemas/Event"
                required:
                - event
                - data
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
    post:
      summary: create a resource; refused if the name is taken
      x-permission: cluster-admin
      parameters:
      - name: expectedVersion
        in: query
        description: refuse unless the resource has this version; 0 means it must not exist
        schema:
          type: string
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: "yes"
        in: query
        description: 1 makes the change although it destroys or weakens something
        schema:
          type: string
      - name: setBy
        in: query
        description: the status.setBy of the new resource, instead of the caller; needs the role admin
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/ConnectorRequest"
      responses:
        "201":
          description: Created
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Connector"
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Connector"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/connectors/{name}:
    get:
      summary: get a resource
      x-permission: cluster-viewer
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Connector"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
    put:
      summary: create a resource or change its spec; the same spec again changes nothing
      x-permission: cluster-admin
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: expectedVersion
        in: query
        description: refuse unless the resource has this version; 0 means it must not exist
        schema:
          type: string
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: review
        in: query
        description: 1 only lists what the change would destroy or weaken
        schema:
          type: string
      - name: "yes"
        in: query
        description: 1 makes the change although it destroys or weakens something
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/ConnectorRequest"
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                anyOf:
                - $ref: "#/components/schemas/Connector"
                - $ref: "#/components/schemas/Review"
        "201":
          description: Created
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Connector"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
    delete:
      summary: request the deletion of a resource
      x-permission: cluster-admin
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: expectedVersion
        in: query
        description: refuse unless the resource has this version; 0 means it must not exist
        schema:
          type: string
      - name: drainDeadline
        in: query
        description: how long consumers may drain the queue; overrides the spec
        schema:
          type: string
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: review
        in: query
        description: 1 only lists what the change would destroy or weaken
        schema:
          type: string
      - name: "yes"
        in: query
        description: 1 makes the change although it destroys or weakens something
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      responses:
        "202":
          description: Accepted
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Connector"
        "200":
          description: OK
          content:
            application/json:
              schema:
                anyOf:
                - anyOf:
                  - $ref: "#/components/schemas/Revoked"
                  - $ref: "#/components/schemas/Review"
                - $ref: "#/components/schemas/Connector"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/clients:
    get:
      summary: list the resources by name, or watch them
      x-permission: cluster-viewer
      parameters:
      - name: limit
        in: query
        description: the most items to return
        schema:
          type: string
      - name: after
        in: query
        description: return only names after this one
        schema:
          type: string
      - name: local
        in: query
        description: 1 asks no other node, so live is set only for what this node serves
        schema:
          type: string
      - name: current
        in: query
        description: 1 refuses the list unless this node has caught up with the control group's leader
        schema:
          type: string
      - name: watch
        in: query
        description: 1 streams every change after resourceVersion, as server-sent events
        schema:
          type: string
      - name: resourceVersion
        in: query
        description: the version after which a watch begins
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ClientList"
            text/event-stream:
              schema:
                type: object
                properties:
                  id:
                    type: string
                  event:
                    type: string
                  data:
                    type: string
                    contentMediaType: application/json
                    contentSchema:
                      $ref: "#/components/schemas/Event"
                required:
                - event
                - data
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
    post:
      summary: create a resource; refused if the name is taken
      x-permission: cluster-admin
      parameters:
      - name: expectedVersion
        in: query
        description: refuse unless the resource has this version; 0 means it must not exist
        schema:
          type: string
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: "yes"
        in: query
        description: 1 makes the change although it destroys or weakens something
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/ClientRequest"
      responses:
        "201":
          description: Created
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Client"
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Client"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/clients/{name}:
    get:
      summary: get a resource
      x-permission: cluster-viewer
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Client"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
    put:
      summary: create a resource or change its spec; the same spec again changes nothing
      x-permission: cluster-admin
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: expectedVersion
        in: query
        description: refuse unless the resource has this version; 0 means it must not exist
        schema:
          type: string
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: review
        in: query
        description: 1 only lists what the change would destroy or weaken
        schema:
          type: string
      - name: "yes"
        in: query
        description: 1 makes the change although it destroys or weakens something
        schema:
          type: string
      - name: takeOver
        in: query
        description: 1 passes the bindings, dead-letter routes and connectors that would stop to the caller, and 0 lets them stop; a deletion without it passes all but the connectors
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/ClientRequest"
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                anyOf:
                - $ref: "#/components/schemas/Client"
                - $ref: "#/components/schemas/Review"
        "201":
          description: Created
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Client"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
    delete:
      summary: request the deletion of a resource
      x-permission: cluster-admin
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: expectedVersion
        in: query
        description: refuse unless the resource has this version; 0 means it must not exist
        schema:
          type: string
      - name: drainDeadline
        in: query
        description: how long consumers may drain the queue; overrides the spec
        schema:
          type: string
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: review
        in: query
        description: 1 only lists what the change would destroy or weaken
        schema:
          type: string
      - name: "yes"
        in: query
        description: 1 makes the change although it destroys or weakens something
        schema:
          type: string
      - name: takeOver
        in: query
        description: 1 passes the bindings, dead-letter routes and connectors that would stop to the caller, and 0 lets them stop; a deletion without it passes all but the connectors
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      responses:
        "202":
          description: Accepted
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Client"
        "200":
          description: OK
          content:
            application/json:
              schema:
                anyOf:
                - $ref: "#/components/schemas/Revoked"
                - $ref: "#/components/schemas/Review"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/exchanges:
    get:
      summary: list the resources by name, or watch them
      x-permission: any-key
      parameters:
      - name: limit
        in: query
        description: the most items to return
        schema:
          type: string
      - name: after
        in: query
        description: return only names after this one
        schema:
          type: string
      - name: local
        in: query
        description: 1 asks no other node, so live is set only for what this node serves
        schema:
          type: string
      - name: current
        in: query
        description: 1 refuses the list unless this node has caught up with the control group's leader
        schema:
          type: string
      - name: watch
        in: query
        description: 1 streams every change after resourceVersion, as server-sent events
        schema:
          type: string
      - name: resourceVersion
        in: query
        description: the version after which a watch begins
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ExchangeList"
            text/event-stream:
              schema:
                type: object
                properties:
                  id:
                    type: string
                  event:
                    type: string
                  data:
                    type: string
                    contentMediaType: application/json
                    contentSchema:
                      $ref: "#/components/schemas/Event"
                required:
                - event
                - data
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
    post:
      summary: create a resource; refused if the name is taken
      x-permission: exchange-admin
      parameters:
      - name: expectedVersion
        in: query
        description: refuse unless the resource has this version; 0 means it must not exist
        schema:
          type: string
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: "yes"
        in: query
        description: 1 makes the change although it destroys or weakens something
        schema:
          type: string
      - name: setBy
        in: query
        description: the status.setBy of the new resource, instead of the caller; needs the role admin
        schema:
          type: string
      - name: ignoreQuotas
        in: query
        description: 1 creates the resource also beyond its quotas, as a restore does; needs the role admin
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/ExchangeRequest"
      responses:
        "201":
          description: Created
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Exchange"
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Exchange"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/exchanges/{name}:
    get:
      summary: get a resource
      x-permission: exchange-user
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Exchange"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
    put:
      summary: create a resource or change its spec; the same spec again changes nothing
      x-permission: exchange-admin
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: expectedVersion
        in: query
        description: refuse unless the resource has this version; 0 means it must not exist
        schema:
          type: string
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: review
        in: query
        description: 1 only lists what the change would destroy or weaken
        schema:
          type: string
      - name: "yes"
        in: query
        description: 1 makes the change although it destroys or weakens something
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/ExchangeRequest"
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                anyOf:
                - $ref: "#/components/schemas/Exchange"
                - $ref: "#/components/schemas/Review"
        "201":
          description: Created
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Exchange"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
    delete:
      summary: request the deletion of a resource
      x-permission: exchange-admin
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: expectedVersion
        in: query
        description: refuse unless the resource has this version; 0 means it must not exist
        schema:
          type: string
      - name: drainDeadline
        in: query
        description: how long consumers may drain the queue; overrides the spec
        schema:
          type: string
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: review
        in: query
        description: 1 only lists what the change would destroy or weaken
        schema:
          type: string
      - name: "yes"
        in: query
        description: 1 makes the change although it destroys or weakens something
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      responses:
        "202":
          description: Accepted
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Exchange"
        "200":
          description: OK
          content:
            application/json:
              schema:
                anyOf:
                - $ref: "#/components/schemas/Revoked"
                - $ref: "#/components/schemas/Review"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/queuedefaults:
    get:
      summary: list the resources by name, or watch them
      x-permission: cluster-viewer
      parameters:
      - name: limit
        in: query
        description: the most items to return
        schema:
          type: string
      - name: after
        in: query
        description: return only names after this one
        schema:
          type: string
      - name: local
        in: query
        description: 1 asks no other node, so live is set only for what this node serves
        schema:
          type: string
      - name: current
        in: query
        description: 1 refuses the list unless this node has caught up with the control group's leader
        schema:
          type: string
      - name: watch
        in: query
        description: 1 streams every change after resourceVersion, as server-sent events
        schema:
          type: string
      - name: resourceVersion
        in: query
        description: the version after which a watch begins
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/QueueDefaultsList"
            text/event-stream:
              schema:
                type: object
                properties:
                  id:
                    type: string
                  event:
                    type: string
                  data:
                    type: string
                    contentMediaType: application/json
                    contentSchema:
                      $ref: "#/components/schemas/Event"
                required:
                - event
                - data
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
    post:
      summary: create a resource; refused if the name is taken
      x-permission: cluster-admin
      parameters:
      - name: expectedVersion
        in: query
        description: refuse unless the resource has this version; 0 means it must not exist
        schema:
          type: string
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: "yes"
        in: query
        description: 1 makes the change although it destroys or weakens something
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/QueueDefaultsRequest"
      responses:
        "201":
          description: Created
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/QueueDefaults"
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/QueueDefaults"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/queuedefaults/{name}:
    get:
      summary: get a resource
      x-permission: cluster-viewer
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/QueueDefaults"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
    put:
      summary: create a resource or change its spec; the same spec again changes nothing
      x-permission: cluster-admin
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: expectedVersion
        in: query
        description: refuse unless the resource has this version; 0 means it must not exist
        schema:
          type: string
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: review
        in: query
        description: 1 only lists what the change would destroy or weaken
        schema:
          type: string
      - name: "yes"
        in: query
        description: 1 makes the change although it destroys or weakens something
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/QueueDefaultsRequest"
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                anyOf:
                - $ref: "#/components/schemas/QueueDefaults"
                - $ref: "#/components/schemas/Review"
        "201":
          description: Created
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/QueueDefaults"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
    delete:
      summary: request the deletion of a resource
      x-permission: cluster-admin
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: expectedVersion
        in: query
        description: refuse unless the resource has this version; 0 means it must not exist
        schema:
          type: string
      - name: drainDeadline
        in: query
        description: how long consumers may drain the queue; overrides the spec
        schema:
          type: string
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: review
        in: query
        description: 1 only lists what the change would destroy or weaken
        schema:
          type: string
      - name: "yes"
        in: query
        description: 1 makes the change although it destroys or weakens something
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      responses:
        "202":
          description: Accepted
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/QueueDefaults"
        "200":
          description: OK
          content:
            application/json:
              schema:
                anyOf:
                - $ref: "#/components/schemas/Revoked"
                - $ref: "#/components/schemas/Review"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/quotas:
    get:
      summary: list the resources by name, or watch them
      x-permission: any-key
      parameters:
      - name: limit
        in: query
        description: the most items to return
        schema:
          type: string
      - name: after
        in: query
        description: return only names after this one
        schema:
          type: string
      - name: local
        in: query
        description: 1 asks no other node, so live is set only for what this node serves
        schema:
          type: string
      - name: current
        in: query
        description: 1 refuses the list unless this node has caught up with the control group's leader
        schema:
          type: string
      - name: watch
        in: query
        description: 1 streams every change after resourceVersion, as server-sent events
        schema:
          type: string
      - name: resourceVersion
        in: query
        description: the version after which a watch begins
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/QuotaList"
            text/event-stream:
              schema:
                type: object
                properties:
                  id:
                    type: string
                  event:
                    type: string
                  data:
                    type: string
                    contentMediaType: application/json
                    contentSchema:
                      $ref: "#/components/schemas/Event"
                required:
                - event
                - data
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
    post:
      summary: create a resource; refused if the name is taken
      x-permission: cluster-admin
      parameters:
      - name: expectedVersion
        in: query
        description: refuse unless the resource has this version; 0 means it must not exist
        schema:
          type: string
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: "yes"
        in: query
        description: 1 makes the change although it destroys or weakens something
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/QuotaRequest"
      responses:
        "201":
          description: Created
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Quota"
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Quota"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/quotas/{name}:
    get:
      summary: get a resource
      x-permission: any-key
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Quota"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
    put:
      summary: create a resource or change its spec; the same spec again changes nothing
      x-permission: cluster-admin
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: expectedVersion
        in: query
        description: refuse unless the resource has this version; 0 means it must not exist
        schema:
          type: string
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: review
        in: query
        description: 1 only lists what the change would destroy or weaken
        schema:
          type: string
      - name: "yes"
        in: query
        description: 1 makes the change although it destroys or weakens something
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/QuotaRequest"
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                anyOf:
                - $ref: "#/components/schemas/Quota"
                - $ref: "#/components/schemas/Review"
        "201":
          description: Created
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Quota"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
    delete:
      summary: request the deletion of a resource
      x-permission: cluster-admin
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: expectedVersion
        in: query
        description: refuse unless the resource has this version; 0 means it must not exist
        schema:
          type: string
      - name: drainDeadline
        in: query
        description: how long consumers may drain the queue; overrides the spec
        schema:
          type: string
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: review
        in: query
        description: 1 only lists what the change would destroy or weaken
        schema:
          type: string
      - name: "yes"
        in: query
        description: 1 makes the change although it destroys or weakens something
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      responses:
        "202":
          description: Accepted
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Quota"
        "200":
          description: OK
          content:
            application/json:
              schema:
                anyOf:
                - $ref: "#/components/schemas/Revoked"
                - $ref: "#/components/schemas/Review"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/issuers:
    get:
      summary: list the resources by name, or watch them
      x-permission: cluster-viewer
      parameters:
      - name: limit
        in: query
        description: the most items to return
        schema:
          type: string
      - name: after
        in: query
        description: return only names after this one
        schema:
          type: string
      - name: local
        in: query
        description: 1 asks no other node, so live is set only for what this node serves
        schema:
          type: string
      - name: current
        in: query
        description: 1 refuses the list unless this node has caught up with the control group's leader
        schema:
          type: string
      - name: watch
        in: query
        description: 1 streams every change after resourceVersion, as server-sent events
        schema:
          type: string
      - name: resourceVersion
        in: query
        description: the version after which a watch begins
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/IssuerList"
            text/event-stream:
              schema:
                type: object
                properties:
                  id:
                    type: string
                  event:
                    type: string
                  data:
                    type: string
                    contentMediaType: application/json
                    contentSchema:
                      $ref: "#/components/schemas/Event"
                required:
                - event
                - data
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
    post:
      summary: create a resource; refused if the name is taken
      x-permission: cluster-admin
      parameters:
      - name: expectedVersion
        in: query
        description: refuse unless the resource has this version; 0 means it must not exist
        schema:
          type: string
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: "yes"
        in: query
        description: 1 makes the change although it destroys or weakens something
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/IssuerRequest"
      responses:
        "201":
          description: Created
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Issuer"
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Issuer"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/issuers/{name}:
    get:
      summary: get a resource
      x-permission: cluster-viewer
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Issuer"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
    put:
      summary: create a resource or change its spec; the same spec again changes nothing
      x-permission: cluster-admin
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: expectedVersion
        in: query
        description: refuse unless the resource has this version; 0 means it must not exist
        schema:
          type: string
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: review
        in: query
        description: 1 only lists what the change would destroy or weaken
        schema:
          type: string
      - name: "yes"
        in: query
        description: 1 makes the change although it destroys or weakens something
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/IssuerRequest"
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                anyOf:
                - $ref: "#/components/schemas/Issuer"
                - $ref: "#/components/schemas/Review"
        "201":
          description: Created
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Issuer"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
    delete:
      summary: request the deletion of a resource
      x-permission: cluster-admin
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: expectedVersion
        in: query
        description: refuse unless the resource has this version; 0 means it must not exist
        schema:
          type: string
      - name: drainDeadline
        in: query
        description: how long consumers may drain the queue; overrides the spec
        schema:
          type: string
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: review
        in: query
        description: 1 only lists what the change would destroy or weaken
        schema:
          type: string
      - name: "yes"
        in: query
        description: 1 makes the change although it destroys or weakens something
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      responses:
        "202":
          description: Accepted
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Issuer"
        "200":
          description: OK
          content:
            application/json:
              schema:
                anyOf:
                - $ref: "#/components/schemas/Revoked"
                - $ref: "#/components/schemas/Review"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/definitions:
    get:
      summary: list the resources by name, or watch them
      x-permission: cluster-viewer
      parameters:
      - name: limit
        in: query
        description: the most items to return
        schema:
          type: string
      - name: after
        in: query
        description: return only names after this one
        schema:
          type: string
      - name: local
        in: query
        description: 1 asks no other node, so live is set only for what this node serves
        schema:
          type: string
      - name: current
        in: query
        description: 1 refuses the list unless this node has caught up with the control group's leader
        schema:
          type: string
      - name: watch
        in: query
        description: 1 streams every change after resourceVersion, as server-sent events
        schema:
          type: string
      - name: resourceVersion
        in: query
        description: the version after which a watch begins
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/DefinitionList"
            text/event-stream:
              schema:
                type: object
                properties:
                  id:
                    type: string
                  event:
                    type: string
                  data:
                    type: string
                    contentMediaType: application/json
                    contentSchema:
                      $ref: "#/components/schemas/Event"
                required:
                - event
                - data
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
    post:
      summary: create a resource; refused if the name is taken
      x-permission: cluster-admin
      parameters:
      - name: expectedVersion
        in: query
        description: refuse unless the resource has this version; 0 means it must not exist
        schema:
          type: string
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: "yes"
        in: query
        description: 1 makes the change although it destroys or weakens something
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/DefinitionRequest"
      responses:
        "201":
          description: Created
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Definition"
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Definition"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/definitions/{name}:
    get:
      summary: get a resource
      x-permission: cluster-viewer
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Definition"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
    put:
      summary: create a resource or change its spec; the same spec again changes nothing
      x-permission: cluster-admin
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: expectedVersion
        in: query
        description: refuse unless the resource has this version; 0 means it must not exist
        schema:
          type: string
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: review
        in: query
        description: 1 only lists what the change would destroy or weaken
        schema:
          type: string
      - name: "yes"
        in: query
        description: 1 makes the change although it destroys or weakens something
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/DefinitionRequest"
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                anyOf:
                - $ref: "#/components/schemas/Definition"
                - $ref: "#/components/schemas/Review"
        "201":
          description: Created
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Definition"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
    delete:
      summary: request the deletion of a resource
      x-permission: cluster-admin
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: expectedVersion
        in: query
        description: refuse unless the resource has this version; 0 means it must not exist
        schema:
          type: string
      - name: drainDeadline
        in: query
        description: how long consumers may drain the queue; overrides the spec
        schema:
          type: string
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: review
        in: query
        description: 1 only lists what the change would destroy or weaken
        schema:
          type: string
      - name: "yes"
        in: query
        description: 1 makes the change although it destroys or weakens something
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      responses:
        "202":
          description: Accepted
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Definition"
        "200":
          description: OK
          content:
            application/json:
              schema:
                anyOf:
                - $ref: "#/components/schemas/Revoked"
                - $ref: "#/components/schemas/Review"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/pools:
    get:
      summary: list the resources by name, or watch them
      x-permission: cluster-viewer
      parameters:
      - name: limit
        in: query
        description: the most items to return
        schema:
          type: string
      - name: after
        in: query
        description: return only names after this one
        schema:
          type: string
      - name: local
        in: query
        description: 1 asks no other node, so live is set only for what this node serves
        schema:
          type: string
      - name: current
        in: query
        description: 1 refuses the list unless this node has caught up with the control group's leader
        schema:
          type: string
      - name: watch
        in: query
        description: 1 streams every change after resourceVersion, as server-sent events
        schema:
          type: string
      - name: resourceVersion
        in: query
        description: the version after which a watch begins
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/PoolList"
            text/event-stream:
              schema:
                type: object
                properties:
                  id:
                    type: string
                  event:
                    type: string
                  data:
                    type: string
                    contentMediaType: application/json
                    contentSchema:
                      $ref: "#/components/schemas/Event"
                required:
                - event
                - data
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
    post:
      summary: create a resource; refused if the name is taken
      x-permission: cluster-admin
      parameters:
      - name: expectedVersion
        in: query
        description: refuse unless the resource has this version; 0 means it must not exist
        schema:
          type: string
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: "yes"
        in: query
        description: 1 makes the change although it destroys or weakens something
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/PoolRequest"
      responses:
        "201":
          description: Created
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Pool"
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Pool"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/pools/{name}:
    get:
      summary: get a resource
      x-permission: cluster-viewer
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Pool"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
    put:
      summary: create a resource or change its spec; the same spec again changes nothing
      x-permission: cluster-admin
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: expectedVersion
        in: query
        description: refuse unless the resource has this version; 0 means it must not exist
        schema:
          type: string
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: review
        in: query
        description: 1 only lists what the change would destroy or weaken
        schema:
          type: string
      - name: "yes"
        in: query
        description: 1 makes the change although it destroys or weakens something
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/PoolRequest"
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                anyOf:
                - $ref: "#/components/schemas/Pool"
                - $ref: "#/components/schemas/Review"
        "201":
          description: Created
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Pool"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
    delete:
      summary: request the deletion of a resource
      x-permission: cluster-admin
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: expectedVersion
        in: query
        description: refuse unless the resource has this version; 0 means it must not exist
        schema:
          type: string
      - name: drainDeadline
        in: query
        description: how long consumers may drain the queue; overrides the spec
        schema:
          type: string
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: review
        in: query
        description: 1 only lists what the change would destroy or weaken
        schema:
          type: string
      - name: "yes"
        in: query
        description: 1 makes the change although it destroys or weakens something
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      responses:
        "202":
          description: Accepted
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Pool"
        "200":
          description: OK
          content:
            application/json:
              schema:
                anyOf:
                - anyOf:
                  - $ref: "#/components/schemas/Revoked"
                  - $ref: "#/components/schemas/Review"
                - $ref: "#/components/schemas/Pool"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/revocations:
    get:
      summary: list the secrets that were revoked
      x-permission: cluster-admin
      parameters:
      - name: name
        in: query
        description: only those of this client or issuer
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Revocations"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
    post:
      summary: add up to 250 revocations from a backup; a secret that is in use is left out
      x-permission: cluster-admin
      parameters:
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/RevocationsInput"
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Remembered"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/review:
    post:
      summary: list what each manifest would destroy or weaken after those before it; nothing is changed
      x-permission: cluster-admin
      parameters:
      - name: cutHistory
        in: query
        description: 1 is the consent to a spec that keeps less history
        schema:
          type: string
      - name: takeOver
        in: query
        description: 1 passes the bindings, dead-letter routes and connectors that would stop to the caller, and 0 lets them stop; a deletion without it passes all but the connectors
        schema:
          type: string
      - name: delete
        in: query
        description: 1 judges the deletion of the resources instead
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/Manifests"
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Reviews"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/empty-queues:
    post:
      summary: list those of some queues that are dormant and empty; it opens no replica, and changes nothing
      x-permission: cluster-admin
      parameters:
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/EmptyQueuesInput"
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/EmptyQueues"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/outdated-queues:
    get:
      summary: list the queues whose specs the present defaults would change
      x-permission: cluster-viewer
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/OutdatedQueues"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/exchanges/{name}/bindings:
    get:
      summary: list an exchange's bindings by target and key
      x-permission: exchange-user
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: limit
        in: query
        description: the most items to return; the default and the most is 2000
        schema:
          type: string
      - name: after
        in: query
        description: the next of the previous page
        schema:
          type: string
      - name: current
        in: query
        description: 1 refuses the list unless this node has caught up with the control group's leader
        schema:
          type: string
      - name: incoming
        in: query
        description: 1 lists the bindings that lead to the exchange instead
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/BindingList"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
    post:
      summary: add bindings, all or none; needs admin on each target
      x-permission: exchange-consumer
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/BindRequest"
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/BindResponse"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/exchanges/{name}/unbind:
    post:
      summary: remove bindings, all or none; needs admin on each target
      x-permission: exchange-consumer
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: "yes"
        in: query
        description: 1 makes the change although it destroys or weakens something
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/BindRequest"
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/BindResponse"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/exchanges/{name}/route:
    get:
      summary: list the queues that a routing key reaches
      x-permission: exchange-user
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: key
        in: query
        description: the routing key; the default is the empty key
        schema:
          type: string
      - name: headers
        in: query
        description: "the message's headers, and any property that is hashed: a JSON object of strings"
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/RouteResponse"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/queues/{name}/bindings:
    get:
      summary: list the bindings that lead to a queue, by exchange and key
      x-permission: queue-user
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: limit
        in: query
        description: the most items to return; the default and the most is 2000
        schema:
          type: string
      - name: after
        in: query
        description: the next of the previous page
        schema:
          type: string
      - name: current
        in: query
        description: 1 refuses the list unless this node has caught up with the control group's leader
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/BindingList"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/queues/{name}/backlog:
    get:
      summary: say why messages are still in a queue, and who holds them; a client without admin on it gets only itself
      x-permission: queue-user
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Backlog"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/queues/{name}/message-groups:
    get:
      summary: list a queue's deepest or oldest message groups; only admin on it shows other clients as holders
      x-permission: queue-consumer
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: order
        in: query
        description: deepest, the default, or oldest
        schema:
          type: string
      - name: limit
        in: query
        description: how many groups to list; 20 by default, at most 1000
        schema:
          type: string
      - name: group
        in: query
        description: the name of the only group to list
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/MessageGroupList"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/queues/{name}/subscriptions:
    get:
      summary: list a queue's subscriptions by id
      x-permission: queue-viewer
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: limit
        in: query
        description: the most items to return, up to 2000, which is the default
        schema:
          type: string
      - name: after
        in: query
        description: the next of the previous page
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/SubscriptionList"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
    delete:
      summary: end subscriptions; their unsettled messages return to the queue
      x-permission: queue-admin
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: id
        in: query
        description: end this one, even if it is connected
        schema:
          type: string
      - name: idle
        in: query
        description: end all that are not connected and have been idle for this long, such as 24h
        schema:
          type: string
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: "yes"
        in: query
        description: 1 makes the change although it destroys or weakens something
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/EndResponse"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/queues/{name}/producers:
    get:
      summary: list a queue's producer ids
      x-permission: queue-viewer
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: limit
        in: query
        description: the most items to return, up to 2000, which is the default
        schema:
          type: string
      - name: after
        in: query
        description: the next of the previous page
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ProducerList"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
    delete:
      summary: end producer ids; any key may use them again, but not their old sequences
      x-permission: queue-admin
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: id
        in: query
        description: end this one, even if it is connected
        schema:
          type: string
      - name: idle
        in: query
        description: end all that are not connected and have been idle for this long, such as 24h
        schema:
          type: string
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/EndResponse"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/queues/{name}/redrive:
    post:
      summary: move a dead-letter queue's ready messages back to their origin
      x-permission: queue-admin
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: to
        in: query
        description: the queue that gets all messages, instead of their origin
        schema:
          type: string
      - name: from
        in: query
        description: move only the messages that came from this queue
        schema:
          type: string
      - name: count
        in: query
        description: the most messages to move
        schema:
          type: string
      - name: start
        in: query
        description: the lowest offset; to continue, next of the previous response
        schema:
          type: string
      - name: end
        in: query
        description: the offset after the highest one; to continue, end of the previous response
        schema:
          type: string
      - name: allowDrops
        in: query
        description: 1 goes on although a target's policy then drops messages
        schema:
          type: string
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: "yes"
        in: query
        description: 1 makes the change although it destroys or weakens something
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/RedriveResponse"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/queues/{name}/acknowledge-loss:
    post:
      summary: stop reporting a queue's data-loss events as problems
      x-permission: queue-admin
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: term
        in: query
        description: the term of the latest event to acknowledge; all events by default
        schema:
          type: string
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/acknowledgedLosses"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/queues/{name}/hold:
    post:
      summary: keep a queue's dead letters in it for a while, as a backup of a cycle does
      x-permission: cluster-admin
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: id
        in: query
        description: a number from 1 that names the hold; a later request with it replaces the time
        schema:
          type: string
      - name: for
        in: query
        description: how long the hold lasts, at most 10m; without it the hold ends now
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Hold"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/queues/{name}/pause:
    post:
      summary: stop the deliveries of a queue; publishes and settles go on
      x-permission: queue-admin
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: for
        in: query
        description: how long the pause lasts, such as 30m; until a resume by default
        schema:
          type: string
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/PauseResponse"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/queues/{name}/resume:
    post:
      summary: end the pause of a queue
      x-permission: queue-admin
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: "yes"
        in: query
        description: 1 makes the change although it destroys or weakens something
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/PauseResponse"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/queues/{name}/close-consumer:
    post:
      summary: close a consumer; its messages return at once, and use no attempt
      x-permission: queue-admin
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: "yes"
        in: query
        description: 1 makes the change although it destroys or weakens something
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/CloseConsumerRequest"
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/CloseResponse"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/amqp/connections/close:
    post:
      summary: close an AMQP connection; its messages return at once, and use no attempt
      x-permission: cluster-admin
      parameters:
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: "yes"
        in: query
        description: 1 makes the change although it destroys or weakens something
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/CloseConnectionRequest"
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/CloseResponse"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/queues/{name}/reader-details:
    get:
      summary: list the readers with and without a name, with their lags and holders
      x-permission: readers-viewer
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ReaderDetails"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/queues/{name}/close-reader:
    post:
      summary: close the reader that has a name; the stored position stays
      x-permission: queue-admin
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/CloseReaderRequest"
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/CloseResponse"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/queues/{name}/origins:
    get:
      summary: list the queues whose cursors go on in this history, for a backup
      x-permission: readers-viewer
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/HistoryOrigins"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/queues/{name}/restored-from:
    post:
      summary: record the queue that a history is restored from, so that its cursors go on
      x-permission: cluster-admin
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/HistoryOriginInput"
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/HistoryOrigin"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/queues/{name}/search:
    get:
      summary: find the offsets of the messages that meet all conditions, as far as one request reads
      x-permission: queue-consumer
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: group
        in: query
        description: the message group
        schema:
          type: string
      - name: header
        in: query
        description: KEY=VALUE; it may be given up to 16 times
        schema:
          type: array
          items:
            type: string
      - name: contains
        in: query
        description: a part of the body; likewise
        schema:
          type: array
          items:
            type: string
      - name: matches
        in: query
        description: a regular expression of RE2 that matches a part of the body; likewise
        schema:
          type: array
          items:
            type: string
      - name: count
        in: query
        description: the most offsets to return; 100 by default, at most 10000
        schema:
          type: string
      - name: from
        in: query
        description: the lowest offset; to continue, next of the previous response
        schema:
          type: string
      - name: end
        in: query
        description: the offset after the highest one; to continue, end of the previous response
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/SearchResult"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/queues/{name}/remove:
    post:
      summary: delete up to 256 messages by their offsets
      x-permission: queue-admin
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/Selection"
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/SelectionResponse"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/queues/{name}/move:
    post:
      summary: move up to 256 messages to another queue, once and in order
      x-permission: queue-admin
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: to
        in: query
        description: the queue that gets the messages; required
        schema:
          type: string
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: "yes"
        in: query
        description: 1 makes the change although it destroys or weakens something
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/Selection"
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/SelectionResponse"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/queues/{name}/purge:
    post:
      summary: delete all messages that are not being delivered, or those of the history
      x-permission: queue-admin
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: history
        in: query
        description: 1 cuts the history, and leaves the backlog as it is
        schema:
          type: string
      - name: before
        in: query
        description: "with history: cut only the messages below this offset"
        schema:
          type: string
      - name: uid
        in: query
        description: refuse the purge unless the queue has this uid
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/PurgeResponse"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/queues/{name}/messages:
    post:
      summary: "publish the body as one message, with its headers as Weida-Header-KEY: VALUE"
      x-permission: queue-publisher
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: delay
        in: query
        description: how long the message waits before its first delivery
        schema:
          type: string
      - name: ttl
        in: query
        description: how long after its publish the message expires
        schema:
          type: string
      - name: priority
        in: query
        description: from 0, the default, to 255; the highest is delivered first
        schema:
          type: string
      - name: group
        in: query
        description: the message group, of at most 255 bytes; a queue needs delivery.groupConcurrency for it
        schema:
          type: string
      - name: want
        in: query
        description: "the evidence to request: accepted, stored:written, stored:flushed or replicated:N[:flushed]; the default is stored, at the queue's durability"
        schema:
          type: string
      - name: within
        in: query
        description: how long after the commit to wait for the replicas that want names; 5s by default, at most 1m
        schema:
          type: string
      - name: producer
        in: query
        description: a producer id, with which the queue recognizes a repeated seq
        schema:
          type: string
      - name: seq
        in: query
        description: the sequence of the first message, from 1; required with producer
        schema:
          type: string
      - name: Idempotency-Key
        in: header
        description: 1 to 255 visible ASCII characters, by which the queue recognizes a repeat
        schema:
          type: string
      - name: Weida-Names
        in: header
        description: the keys of headers with their capitals, for AMQP consumers; commas separate them
        schema:
          type: string
      - name: X-Weida
        in: header
        required: false
        schema:
          type: string
        description: must be 1 on the loopback port
      requestBody:
        content:
          "*/*": {}
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/PublishResult"
        "424":
          description: Failed Dependency
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/PublishResult"
        "504":
          description: Gateway Timeout
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/PublishResult"
        default:
          description: refused
          content:
            application/json:
              schema:
                anyOf:
                - $ref: "#/components/schemas/ErrorBody"
                - $ref: "#/components/schemas/PublishResult"
    get:
      summary: peek at messages, and change nothing
      x-permission: queue-consumer
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: from
        in: query
        description: the lowest offset
        schema:
          type: string
      - name: count
        in: query
        description: the most messages to return; 10 by default, at most 1000
        schema:
          type: string
      - name: maxBodyBytes
        in: query
        description: cut longer bodies to this size; 65536 by default
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/PeekedMessages"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/queues/{name}/messages/batch:
    post:
      summary: publish several messages, in order
      x-permission: queue-publisher
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: want
        in: query
        description: "the evidence to request: accepted, stored:written, stored:flushed or replicated:N[:flushed]; the default is stored, at the queue's durability"
        schema:
          type: string
      - name: within
        in: query
        description: how long after the commit to wait for the replicas that want names; 5s by default, at most 1m
        schema:
          type: string
      - name: producer
        in: query
        description: a producer id, with which the queue recognizes a repeated seq
        schema:
          type: string
      - name: seq
        in: query
        description: the sequence of the first message, from 1; required with producer
        schema:
          type: string
      - name: Weida-Names
        in: header
        description: the keys of headers with their capitals, for AMQP consumers; commas separate them
        schema:
          type: string
      - name: X-Weida
        in: header
        required: false
        schema:
          type: string
        description: must be 1 on the loopback port
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/BatchRequest"
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/BatchResults"
        "424":
          description: Failed Dependency
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/BatchResults"
        "504":
          description: Gateway Timeout
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/BatchResults"
        default:
          description: refused
          content:
            application/json:
              schema:
                anyOf:
                - $ref: "#/components/schemas/ErrorBody"
                - $ref: "#/components/schemas/BatchResults"
  /v1/queues/{name}/messages/receive:
    post:
      summary: wait for messages, and lease them until they are settled or time out
      x-permission: queue-consumer
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: max
        in: query
        description: the most messages to return; 1 by default, at most 256
        schema:
          type: string
      - name: wait
        in: query
        description: how long to wait for the first message; 0s by default, at most 5m
        schema:
          type: string
      - name: ackTimeout
        in: query
        description: how long the messages stay leased; by default the queue's ackTimeout, or else 30s
        schema:
          type: string
      - name: X-Weida
        in: header
        required: false
        schema:
          type: string
        description: must be 1 on the loopback port
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ReceivedMessages"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/queues/{name}/messages/settle:
    post:
      summary: accept, release, reject, withdraw or extend leased messages
      x-permission: queue-consumer
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: X-Weida
        in: header
        required: false
        schema:
          type: string
        description: must be 1 on the loopback port
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/SettleRequest"
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/SettleResults"
        "424":
          description: Failed Dependency
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/SettleResults"
        "504":
          description: Gateway Timeout
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/SettleResults"
        "409":
          description: Conflict
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/SettleResults"
        default:
          description: refused
          content:
            application/json:
              schema:
                anyOf:
                - $ref: "#/components/schemas/ErrorBody"
                - $ref: "#/components/schemas/SettleResults"
  /v1/exchanges/{name}/messages:
    post:
      summary: publish the body to each queue that the routing key reaches; 424 is below_request or partial
      x-permission: exchange-publisher
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: routingKey
        in: query
        description: selects the queues; at most 255 bytes, and empty by default
        schema:
          type: string
      - name: delay
        in: query
        description: how long the message waits before its first delivery
        schema:
          type: string
      - name: ttl
        in: query
        description: how long after its publish the message expires
        schema:
          type: string
      - name: priority
        in: query
        description: from 0, the default, to 255; the highest is delivered first
        schema:
          type: string
      - name: group
        in: query
        description: the message group, of at most 255 bytes; a queue needs delivery.groupConcurrency for it
        schema:
          type: string
      - name: want
        in: query
        description: "the evidence to request: accepted, stored:written, stored:flushed or replicated:N[:flushed]; the default is stored, at the queue's durability"
        schema:
          type: string
      - name: within
        in: query
        description: how long after the commit to wait for the replicas that want names; 5s by default, at most 1m
        schema:
          type: string
      - name: producer
        in: query
        description: a producer id, with which the queue recognizes a repeated seq
        schema:
          type: string
      - name: seq
        in: query
        description: the sequence of the first message, from 1; required with producer
        schema:
          type: string
      - name: allowUnroutable
        in: query
        description: 1 makes a message ok if it matches no queue
        schema:
          type: string
      - name: Idempotency-Key
        in: header
        description: 1 to 255 visible ASCII characters, by which the queue recognizes a repeat
        schema:
          type: string
      - name: Weida-Names
        in: header
        description: the keys of headers with their capitals, for AMQP consumers; commas separate them
        schema:
          type: string
      - name: X-Weida
        in: header
        required: false
        schema:
          type: string
        description: must be 1 on the loopback port
      requestBody:
        content:
          "*/*": {}
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ExchangeResult"
        "424":
          description: Failed Dependency
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ExchangeResult"
        "504":
          description: Gateway Timeout
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ExchangeResult"
        default:
          description: refused
          content:
            application/json:
              schema:
                anyOf:
                - $ref: "#/components/schemas/ErrorBody"
                - $ref: "#/components/schemas/ExchangeResult"
  /v1/exchanges/{name}/messages/batch:
    post:
      summary: publish several messages to an exchange, in order
      x-permission: exchange-publisher
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: want
        in: query
        description: "the evidence to request: accepted, stored:written, stored:flushed or replicated:N[:flushed]; the default is stored, at the queue's durability"
        schema:
          type: string
      - name: within
        in: query
        description: how long after the commit to wait for the replicas that want names; 5s by default, at most 1m
        schema:
          type: string
      - name: producer
        in: query
        description: a producer id, with which the queue recognizes a repeated seq
        schema:
          type: string
      - name: seq
        in: query
        description: the sequence of the first message, from 1; required with producer
        schema:
          type: string
      - name: allowUnroutable
        in: query
        description: 1 makes a message ok if it matches no queue
        schema:
          type: string
      - name: Weida-Names
        in: header
        description: the keys of headers with their capitals, for AMQP consumers; commas separate them
        schema:
          type: string
      - name: X-Weida
        in: header
        required: false
        schema:
          type: string
        description: must be 1 on the loopback port
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/BatchRequest"
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ExchangeResults"
        "424":
          description: Failed Dependency
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ExchangeResults"
        "504":
          description: Gateway Timeout
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ExchangeResults"
        default:
          description: refused
          content:
            application/json:
              schema:
                anyOf:
                - $ref: "#/components/schemas/ErrorBody"
                - $ref: "#/components/schemas/ExchangeResults"
  /v1/queues/{name}/history:
    get:
      summary: read the history in order, and change nothing
      x-permission: queue-consumer
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: from
        in: query
        description: first, which is the default, last, next, an offset, an age, a time or a cursor
        schema:
          type: string
      - name: end
        in: query
        description: the offset before which to stop
        schema:
          type: string
      - name: wait
        in: query
        description: how long to wait for the first message; 0s by default, at most 5m
        schema:
          type: string
      - name: count
        in: query
        description: the most messages to return; 100 by default, at most 10000; 0 gives only the cursor
        schema:
          type: string
      - name: maxBodyBytes
        in: query
        description: cut longer bodies to this size; by default they are whole
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/HistoryPage"
        "410":
          description: Gone
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/GapRefusal"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/queues/{name}/readers:
    get:
      summary: list the named readers
      x-permission: readers-viewer
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ReaderList"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/queues/{name}/readers/{reader}:
    get:
      summary: get the position of a named reader
      x-permission: readers-viewer
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: reader
        in: path
        required: true
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Reader"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
    put:
      summary: store a position; with expected, only in place of that cursor, or of none
      x-permission: queue-consumer
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: reader
        in: path
        required: true
        schema:
          type: string
      - name: X-Weida
        in: header
        required: false
        schema:
          type: string
        description: must be 1 on the loopback port
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/PositionRequest"
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/StoredPosition"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
    post:
      summary: take, renew or release a lease on a reader's name
      x-permission: queue-consumer
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: reader
        in: path
        required: true
        schema:
          type: string
      - name: X-Weida
        in: header
        required: false
        schema:
          type: string
        description: must be 1 on the loopback port
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/LeaseRequest"
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ReaderLease"
        default:
          description: refused
          content:
            application/json:
              schema:
                anyOf:
                - $ref: "#/components/schemas/ErrorBody"
                - $ref: "#/components/schemas/ReaderLease"
    delete:
      summary: delete a named reader
      x-permission: queue-consumer
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: reader
        in: path
        required: true
        schema:
          type: string
      - name: X-Weida
        in: header
        required: false
        schema:
          type: string
        description: must be 1 on the loopback port
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Reader"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/exchanges/{name}/key-window:
    post:
      summary: how long all queues that some routing keys reach remember an idempotency key; changes nothing
      x-permission: exchange-publisher
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/KeyWindowRequest"
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/KeyWindow"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/nodes:
    get:
      summary: list the nodes by name, or watch them
      x-permission: cluster-viewer
      parameters:
      - name: limit
        in: query
        description: the most items to return
        schema:
          type: string
      - name: after
        in: query
        description: return only names after this one
        schema:
          type: string
      - name: watch
        in: query
        description: 1 streams every change after resourceVersion, as server-sent events
        schema:
          type: string
      - name: resourceVersion
        in: query
        description: the version after which a watch begins
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/NodeList"
            text/event-stream:
              schema:
                type: object
                properties:
                  id:
                    type: string
                  event:
                    type: string
                  data:
                    type: string
                    contentMediaType: application/json
                    contentSchema:
                      $ref: "#/components/schemas/Event"
                required:
                - event
                - data
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
    post:
      summary: add a node, which joins when it starts
      x-permission: cluster-admin
      parameters:
      - name: expectedVersion
        in: query
        description: refuse unless the resource has this version; 0 means it must not exist
        schema:
          type: string
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/NodeRequest"
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/NodeAnswer"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/nodes/{name}:
    get:
      summary: get a node
      x-permission: cluster-viewer
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Node"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/nodes/{name}/drain:
    post:
      summary: move replicas and leaderships off the node
      x-permission: cluster-admin
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: expectedVersion
        in: query
        description: refuse unless the resource has this version; 0 means it must not exist
        schema:
          type: string
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/NodeAnswer"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/nodes/{name}/undrain:
    post:
      summary: allow replicas on the node again
      x-permission: cluster-admin
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: expectedVersion
        in: query
        description: refuse unless the resource has this version; 0 means it must not exist
        schema:
          type: string
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/NodeAnswer"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/nodes/{name}/remove:
    post:
      summary: remove the node from the cluster permanently
      x-permission: cluster-admin
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: expectedVersion
        in: query
        description: refuse unless the resource has this version; 0 means it must not exist
        schema:
          type: string
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/NodeAnswer"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/join:
    get:
      summary: the settings that a new node takes over
      x-permission: cluster-admin
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/JoinSettings"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/nodes/{name}/replace:
    post:
      summary: give the node a new key, and rebuild its replicas
      x-permission: cluster-admin
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      - name: expectedVersion
        in: query
        description: refuse unless the resource has this version; 0 means it must not exist
        schema:
          type: string
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: force
        in: query
        description: 1 replaces a node that still answers, or that a queue needs for its majority
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/ReplaceRequest"
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/NodeAnswer"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/cluster/restore:
    get:
      summary: whether the cluster waits for the end of its restore
      x-permission: cluster-viewer
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Restore"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/cluster/restore/finish:
    post:
      summary: let a restored cluster serve applications
      x-permission: cluster-admin
      parameters:
      - name: amqpSince
        in: query
        description: 7 or 8, to keep the AMQP defaults of that cluster version
        schema:
          type: string
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Restore"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/usage:
    get:
      summary: how busy the processors, shards, disk and links of each node have been
      x-permission: cluster-viewer
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/UsageList"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/queues/{name}/replicas:
    get:
      summary: what each node has flushed of a queue, and how that node was started
      x-permission: queue-viewer
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ReplicaList"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/cluster:
    get:
      summary: the state of all nodes and groups, the worst first
      x-permission: cluster-viewer
      parameters:
      - name: dormant
        in: query
        description: list at most this many of the dormant queues that are in the same state
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ClusterStatus"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/local/groups:
    get:
      summary: what this node knows of its groups
      x-permission: cluster-viewer
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Facts"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/quorum/describe:
    post:
      summary: leaders and voters of groups
      x-permission: cluster-viewer
      parameters:
      - name: relay
        in: query
        description: 1 asks the other nodes too; otherwise only groups that this node leads are described
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/QuorumRequest"
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/QuorumResponse"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/quorum/transfer-leader:
    post:
      summary: transfer a group's leadership to another voter
      x-permission: cluster-admin
      parameters:
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: stay
        in: query
        description: 1 refuses the request if the leader is on another node, instead of forwarding it
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/TransferRequest"
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/TransferResponse"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/quorum/recover:
    post:
      summary: continue a queue that has lost its majority from its most advanced replica
      x-permission: cluster-admin
      parameters:
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/RecoverRequest"
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/RecoverResponse"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/check/can-stop/{name}:
    get:
      summary: whether every group keeps its majority of committed voters without the node
      x-permission: cluster-viewer
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Verdict"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/check/can-stop-zone/{name}:
    get:
      summary: whether every group keeps its majority of committed voters without the zone's nodes
      x-permission: cluster-viewer
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Verdict"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/check/leaderless:
    get:
      summary: which groups have no leader
      x-permission: cluster-viewer
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Verdict"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/check/under-replicated:
    get:
      summary: which groups have fewer voters in sync than are wanted
      x-permission: cluster-viewer
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Verdict"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/cluster/placement:
    get:
      summary: when replicas are repaired, and whether any are moving
      x-permission: cluster-viewer
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ClusterPlacement"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
    put:
      summary: set how long a node is unreachable before its replicas are replaced
      x-permission: cluster-admin
      parameters:
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      requestBody:
        required: true
        content:
          application/json:
            schema:
              $ref: "#/components/schemas/PlacementRequest"
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ClusterPlacement"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/cluster/rebalance:
    post:
      summary: spread the replicas over the zones, and even out their counts
      x-permission: cluster-admin
      parameters:
      - name: dryRun
        in: query
        description: 1 returns what would happen, and changes nothing
        schema:
          type: string
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/RebalancePlan"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
    delete:
      summary: begin no further moves of a rebalance
      x-permission: cluster-admin
      parameters:
      - name: X-Weida
        in: header
        required: true
        schema:
          const: "1"
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ClusterPlacement"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/activity:
    get:
      summary: the load of the queues that the caller may see, for up to an hour
      x-permission: any-key
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Activity"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/queues/{name}/activity:
    get:
      summary: the load of a queue, for up to an hour
      x-permission: queue-user
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Activity"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/overview:
    get:
      summary: the cluster's health and one page of its queues, from a recent sample
      x-permission: any-key
      parameters:
      - name: search
        in: query
        description: return only queues whose name contains this text, in any case
        schema:
          type: string
      - name: virtualHost
        in: query
        description: return only queues whose name begins with this and a slash; / means none
        schema:
          type: string
      - name: sort
        in: query
        description: "one of consumers, depth, health, in, name, oldest, out, size, unsettled; a leading - reverses the order"
        schema:
          type: string
      - name: offset
        in: query
        description: skip this many queues; beyond the end, the last page is returned
        schema:
          type: string
      - name: limit
        in: query
        description: the most items to return
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Overview"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/overview/queues/{name}:
    get:
      summary: a queue with its group and replicas
      x-permission: queue-user
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/QueueOverview"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/latency:
    get:
      summary: each node's histograms of publish latency, by level of evidence
      x-permission: cluster-viewer
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/LatencyList"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/amqp/connections:
    get:
      summary: list the AMQP connections of all nodes; the role client gets its own
      x-permission: any-key
      parameters:
      - name: client
        in: query
        description: return only those of this client
        schema:
          type: string
      - name: connection
        in: query
        description: return only those of the connection NODE/ID
        schema:
          type: string
      - name: limit
        in: query
        description: the most items to return, up to the default of 1000
        schema:
          type: string
      - name: after
        in: query
        description: the next of the previous page
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/AMQPConnectionList"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/amqp/consumers:
    get:
      summary: list the AMQP consumers of all nodes; the role client gets its own, and those of queues it administers
      x-permission: any-key
      parameters:
      - name: queue
        in: query
        description: return only those of this queue
        schema:
          type: string
      - name: client
        in: query
        description: return only those of this client
        schema:
          type: string
      - name: connection
        in: query
        description: return only those of the connection NODE/ID
        schema:
          type: string
      - name: limit
        in: query
        description: the most items to return, up to the default of 1000
        schema:
          type: string
      - name: after
        in: query
        description: the next of the previous page
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/AMQPConsumerList"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/client-limits:
    get:
      summary: list the limits of clients, with their use on each node; the role client gets its own
      x-permission: any-key
      parameters:
      - name: client
        in: query
        description: return only those of this client
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ClientUseList"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/status:
    get:
      summary: a summary of this node
      x-permission: cluster-viewer
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Status"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/openapi.yaml:
    get:
      summary: this description
      x-permission: any-key
      responses:
        "200":
          description: OK
          content:
            application/yaml:
              schema:
                type:
                - string
                - object
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /livez:
    get:
      summary: whether the node should be restarted
      x-permission: cluster-viewer
      parameters:
      - name: verbose
        in: query
        description: also show the effect and remedy of each problem
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            text/plain; charset=utf-8:
              schema:
                type: string
            application/json:
              schema:
                $ref: "#/components/schemas/HealthBody"
        "503":
          description: Service Unavailable
          content:
            text/plain; charset=utf-8:
              schema:
                type: string
            application/json:
              schema:
                $ref: "#/components/schemas/HealthBody"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /readyz:
    get:
      summary: whether the node takes traffic
      x-permission: cluster-viewer
      parameters:
      - name: verbose
        in: query
        description: also show the effect and remedy of each problem
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            text/plain; charset=utf-8:
              schema:
                type: string
            application/json:
              schema:
                $ref: "#/components/schemas/HealthBody"
        "503":
          description: Service Unavailable
          content:
            text/plain; charset=utf-8:
              schema:
                type: string
            application/json:
              schema:
                $ref: "#/components/schemas/HealthBody"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /metrics:
    get:
      summary: Prometheus text
      x-permission: cluster-viewer
      parameters:
      - name: queues
        in: query
        description: 1 adds each queue
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            text/plain; version=0.0.4:
              schema:
                type: string
        "503":
          description: Service Unavailable
          content:
            text/plain; charset=utf-8:
              schema:
                type: string
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /metrics/queues:
    get:
      summary: Prometheus text of each queue
      x-permission: cluster-viewer
      responses:
        "200":
          description: OK
          content:
            text/plain; version=0.0.4:
              schema:
                type: string
        "503":
          description: Service Unavailable
          content:
            text/plain; charset=utf-8:
              schema:
                type: string
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/members:
    get:
      summary: the nodes' keys and addresses
      x-permission: any-key
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/MemberList"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/whoami:
    get:
      summary: the caller's name, role and permissions
      x-permission: any-key
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Caller"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/https:
    get:
      summary: the https port of each node, and its authority
      x-permission: cluster-viewer
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/HTTPSList"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /v1/ca.pem:
    get:
      summary: the certificate that verifies this node's api port; on the https port also the cluster's authority
      x-permission: any-key
      responses:
        "200":
          description: OK
          content:
            application/x-pem-file:
              schema:
                type: string
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /version:
    get:
      summary: the node's build
      x-permission: any-key
      responses:
        "200":
          description: OK
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/Version"
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /:
    get:
      summary: the web page
      x-permission: any-key
      responses:
        "200":
          description: OK
          content:
            text/html; charset=utf-8:
              schema:
                type: string
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /page.css:
    get:
      summary: the web page's style sheet
      x-permission: any-key
      responses:
        "200":
          description: OK
          content:
            text/css; charset=utf-8:
              schema:
                type: string
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /page.js:
    get:
      summary: the web page's script
      x-permission: any-key
      responses:
        "200":
          description: OK
          content:
            text/javascript; charset=utf-8:
              schema:
                type: string
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
  /modules/{name}:
    get:
      summary: a module of the web page's script
      x-permission: any-key
      parameters:
      - name: name
        in: path
        required: true
        schema:
          type: string
      responses:
        "200":
          description: OK
          content:
            text/javascript; charset=utf-8:
              schema:
                type: string
        default:
          description: refused
          content:
            application/json:
              schema:
                $ref: "#/components/schemas/ErrorBody"
components:
  schemas:
    AMQPConnection:
      type: object
      properties:
        node:
          type: string
        id:
          type: integer
          format: uint64
        client:
          type: string
        token:
          type: string
        from:
          type: string
        name:
          type: string
        product:
          type: string
        virtualHost:
          type: string
        tls:
          type: boolean
        heartbeat:
          type: integer
          format: int
        ageSeconds:
          type: integer
          format: int64
        channels:
          type: integer
          format: int
        consumers:
          type: integer
          format: int
        unacked:
          type: integer
          format: int
        channelNumbers:
          type: array
          items:
            type: integer
            format: uint16
      required:
      - node
      - id
      - client
      - token
      - from
      - name
      - product
      - virtualHost
      - tls
      - heartbeat
      - ageSeconds
      - channels
      - consumers
      - unacked
    AMQPConnectionList:
      type: object
      properties:
        items:
          type: array
          items:
            $ref: "#/components/schemas/AMQPConnection"
        next:
          type: string
        nodes:
          type: array
          items:
            $ref: "#/components/schemas/AMQPNode"
      required:
      - items
      - nodes
    AMQPConsumer:
      type: object
      properties:
        node:
          type: string
        connection:
          type: integer
          format: uint64
        client:
          type: string
        channel:
          type: integer
          format: uint16
        tag:
          type: string
        queue:
          type: string
        prefetch:
          type: integer
          format: int
        unacked:
          type: integer
          format: int
        noAck:
          type: boolean
        exclusive:
          type: boolean
        from:
          type: string
      required:
      - node
      - connection
      - client
      - channel
      - tag
      - queue
      - prefetch
      - unacked
      - noAck
    AMQPConsumerList:
      type: object
      properties:
        items:
          type: array
          items:
            $ref: "#/components/schemas/AMQPConsumer"
        next:
          type: string
        nodes:
          type: array
          items:
            $ref: "#/components/schemas/AMQPNode"
      required:
      - items
      - nodes
    AMQPCounters:
      type: object
      properties:
        connections:
          type: integer
          format: int
        channels:
          type: integer
          format: int
        consumers:
          type: integer
          format: int
        unacked:
          type: integer
          format: int
        opened:
          type: integer
          format: uint64
        refused:
          type: integer
          format: uint64
        failed:
          type: integer
          format: uint64
        channelErrors:
          type: integer
          format: uint64
        unconfirmedRefused:
          type: integer
          format: uint64
        unroutableDropped:
          type: integer
          format: uint64
        exclusiveDiscarded:
          type: integer
          format: uint64
      required:
      - connections
      - channels
      - consumers
      - unacked
      - opened
      - refused
      - failed
      - channelErrors
      - unconfirmedRefused
      - unroutableDropped
      - exclusiveDiscarded
    AMQPNode:
      type: object
      properties:
        node:
          type: string
        listen:
          type: string
        why:
          type: string
      required:
      - node
      - listen
      - why
    Activity:
      type: object
      properties:
        points:
          type: array
          items:
            $ref: "#/components/schemas/ActivityPoint"
        incomplete:
          type: array
          items:
            type: string
      required:
      - points
      - incomplete
    ActivityPoint:
      type: object
      properties:
        at:
          type: integer
          format: int64
        ageSeconds:
          type: number
        depth:
          type: integer
          format: uint64
        unsettled:
          type: integer
          format: uint64
        rates:
          $ref: "#/components/schemas/Rates"
        latency:
          type: object
          additionalProperties:
            $ref: "#/components/schemas/Histogram"
        counted:
          type: integer
          format: uint64
        serving:
          type: integer
          format: uint64
      required:
      - at
      - ageSeconds
      - depth
      - unsettled
      - rates
    Backlog:
      type: object
      properties:
        reasons:
          type: array
          items:
            type: string
        holders:
          type: array
          items:
            $ref: "#/components/schemas/Holder"
        otherHolders:
          type: integer
          format: int
      required:
      - reasons
      - holders
      - otherHolders
    Backoff:
      type: object
      properties:
        initial:
          type: string
        max:
          type: string
      required:
      - initial
    BackoffInput:
      type: object
      properties:
        initial:
          type: string
        max:
          type: string
      additionalProperties: false
    BatchMessage:
      type: object
      properties:
        body:
          type: string
        bodyBase64:
          type: string
        headers:
          type: object
          additionalProperties:
            type: string
        headersBase64:
          type: object
          additionalProperties:
            type: string
        delay:
          type: string
        ttl:
          type: string
        idempotencyKey:
          type: string
        priority:
          type: integer
          format: int
        group:
          type: string
        routingKey:
          type: string
      additionalProperties: false
    BatchRequest:
      type: object
      properties:
        messages:
          type: array
          items:
            $ref: "#/components/schemas/BatchMessage"
      additionalProperties: false
      required:
      - messages
    BatchResults:
      type: object
      properties:
        results:
          type: array
          items:
            $ref: "#/components/schemas/PublishResult"
      required:
      - results
    BindRequest:
      type: object
      properties:
        bindings:
          type: array
          items:
            $ref: "#/components/schemas/Binding"
        restore:
          type: boolean
      additionalProperties: false
      required:
      - bindings
    BindResponse:
      type: object
      properties:
        changed:
          type: boolean
        count:
          type: integer
          format: int
        resourceVersion:
          type: integer
          format: uint64
        dryRun:
          type: boolean
        warnings:
          type: array
          items:
            type: string
      required:
      - changed
      - count
      - resourceVersion
      - dryRun
    Binding:
      type: object
      properties:
        queue:
          type: string
        exchange:
          type: string
        key:
          type: string
        createdBy:
          type: array
          items:
            type: string
        headers:
          type: object
          additionalProperties:
            type: string
        match:
          type: string
        types:
          type: object
          additionalProperties:
            type: string
        exact:
          type: boolean
      additionalProperties: false
    BindingList:
      type: object
      properties:
        resourceVersion:
          type: integer
          format: uint64
        items:
          type: array
          items:
            $ref: "#/components/schemas/BindingStatus"
        next:
          type: string
      required:
      - resourceVersion
      - items
    BindingStatus:
      type: object
      properties:
        source:
          type: string
        queue:
          type: string
        exchange:
          type: string
        key:
          type: string
        createdBy:
          type: array
          items:
            type: string
        headers:
          type: object
          additionalProperties:
            type: string
        match:
          type: string
        types:
          type: object
          additionalProperties:
            type: string
        exact:
          type: boolean
        routes:
          type: boolean
        why:
          type: string
      required:
      - source
      - key
      - routes
    BlockedMove:
      type: object
      properties:
        queue:
          type: string
        from:
          type: string
        reason:
          type: string
        why:
          type: string
      required:
      - queue
      - from
      - reason
      - why
    CPUUsage:
      type: object
      properties:
        seconds:
          type: number
        machine:
          type: string
        cores:
          type: integer
          format: int
        processSeconds:
          type: number
        idleSeconds:
          type: number
        periods:
          type: integer
          format: int64
        throttledPeriods:
          type: integer
          format: int64
      required:
      - seconds
      - machine
      - cores
      - processSeconds
      - idleSeconds
      - periods
      - throttledPeriods
    Caller:
      type: object
      properties:
        name:
          type: string
        role:
          type: string
        permissions:
          $ref: "#/components/schemas/Permissions"
        exchanges:
          $ref: "#/components/schemas/Permissions"
        messages:
          type: boolean
        seesStatus:
          type: boolean
      required:
      - name
      - role
      - permissions
      - messages
    CertificateState:
      type: object
      properties:
        notBefore:
          type: integer
          format: int64
        notAfter:
          type: integer
          format: int64
        refused:
          type: boolean
        problem:
          type: string
      required:
      - notBefore
      - notAfter
      - refused
      - problem
    Client:
      type: object
      properties:
        kind:
          type: string
          enum:
          - Queue
          - Connector
          - Client
          - Node
          - Exchange
          - QueueDefaults
          - Quota
          - Issuer
          - Definition
          - Pool
        metadata:
          $ref: "#/components/schemas/Metadata"
        spec:
          $ref: "#/components/schemas/ClientSpec"
        status:
          $ref: "#/components/schemas/ResourceStatus"
        changed:
          anyOf:
          - type: boolean
          - type: "null"
        dryRun:
          anyOf:
          - type: boolean
          - type: "null"
        warnings:
          type: array
          items:
            type: string
      required:
      - kind
      - metadata
      - spec
      - status
    ClientLimits:
      type: object
      properties:
        connections:
          type: integer
          format: uint64
        consumers:
          type: integer
          format: uint64
        messagesPerSecond:
          type: integer
          format: uint64
        bytesPerSecond:
          type: integer
          format: uint64
    ClientLimitsInput:
      type: object
      properties:
        connections:
          type: integer
          format: uint64
        consumers:
          type: integer
          format: uint64
        messagesPerSecond:
          type: integer
          format: uint64
        bytesPerSecond:
          type: integer
          format: uint64
      additionalProperties: false
    ClientList:
      type: object
      properties:
        kind:
          type: string
        resourceVersion:
          type: integer
          format: uint64
        items:
          type: array
          items:
            $ref: "#/components/schemas/Client"
        next:
          type: string
      required:
      - kind
      - resourceVersion
      - items
    ClientRequest:
      type: object
      properties:
        kind:
          type: string
          enum:
          - Queue
          - Connector
          - Client
          - Node
          - Exchange
          - QueueDefaults
          - Quota
          - Issuer
          - Definition
          - Pool
          - ""
        metadata:
          $ref: "#/components/schemas/RequestMetadata"
        spec:
          $ref: "#/components/schemas/ClientSpecInput"
        status:
          description: set by the node; ignored in a request
        live:
          description: set by the node; ignored in a request
        activity:
          description: set by the node; ignored in a request
        changed:
          description: set by the node; ignored in a request
        dryRun:
          description: set by the node; ignored in a request
        warnings:
          description: set by the node; ignored in a request
      additionalProperties: false
      required:
      - spec
    ClientSpec:
      type: object
      properties:
        fingerprint:
          type: string
        role:
          type: string
        publish:
          type: array
          items:
            type: string
        consume:
          type: array
          items:
            type: string
        admin:
          type: array
          items:
            type: string
        exchanges:
          $ref: "#/components/schemas/ExchangePermissions"
        tokens:
          type: array
          items:
            $ref: "#/components/schemas/Token"
        passwords:
          type: array
          items:
            $ref: "#/components/schemas/Password"
        limits:
          anyOf:
          - $ref: "#/components/schemas/ClientLimits"
          - type: "null"
        seesStatus:
          type: boolean
        definition:
          type: string
      required:
      - fingerprint
      - role
    ClientSpecInput:
      type: object
      properties:
        fingerprint:
          type: string
        role:
          type: string
        publish:
          type: array
          items:
            type: string
        consume:
          type: array
          items:
            type: string
        admin:
          type: array
          items:
            type: string
        exchanges:
          $ref: "#/components/schemas/ExchangePermissionsInput"
        tokens:
          type: array
          items:
            $ref: "#/components/schemas/TokenInput"
        passwords:
          type: array
          items:
            $ref: "#/components/schemas/PasswordInput"
        limits:
          $ref: "#/components/schemas/ClientLimitsInput"
        seesStatus:
          type: boolean
        definition:
          type: string
      additionalProperties: false
    ClientUse:
      type: object
      properties:
        client:
          type: string
        node:
          type: string
        limits:
          $ref: "#/components/schemas/ClientLimits"
        connections:
          type: integer
          format: uint64
        consumers:
          type: integer
          format: uint64
        messagesPerSecond:
          type: integer
          format: uint64
        bytesPerSecond:
          type: integer
          format: uint64
        messages:
          type: integer
          format: uint64
        bytes:
          type: integer
          format: uint64
        slowedSeconds:
          type: number
        refusedConnections:
          type: integer
          format: uint64
        refusedConsumers:
          type: integer
          format: uint64
        refusedPublishes:
          type: integer
          format: uint64
      required:
      - client
      - node
      - limits
      - connections
      - consumers
      - messagesPerSecond
      - bytesPerSecond
      - messages
      - bytes
      - slowedSeconds
      - refusedConnections
      - refusedConsumers
      - refusedPublishes
    ClientUseList:
      type: object
      properties:
        items:
          type: array
          items:
            $ref: "#/components/schemas/ClientUse"
        silent:
          type: array
          items:
            type: string
      required:
      - items
      - silent
    CloseConnectionRequest:
      type: object
      properties:
        name:
          type: string
        reason:
          type: string
        from:
          type: string
      additionalProperties: false
      required:
      - name
    CloseConsumerRequest:
      type: object
      properties:
        holder:
          type: string
        from:
          type: string
      additionalProperties: false
      required:
      - holder
    CloseReaderRequest:
      type: object
      properties:
        name:
          type: string
      additionalProperties: false
      required:
      - name
    CloseResponse:
      type: object
      properties:
        name:
          type: string
        description:
          type: string
        returned:
          type: integer
          format: uint64
        temporaryQueues:
          type: array
          items:
            type: string
        unreachedQueues:
          type: array
          items:
            type: string
        dryRun:
          type: boolean
      required:
      - name
      - description
      - returned
      - temporaryQueues
      - dryRun
    ClusterPlacement:
      type: object
      properties:
        repairAfter:
          type: string
        rebalancing:
          type: boolean
        moving:
          type: integer
          format: int
      required:
      - repairAfter
      - rebalancing
      - moving
    ClusterStatus:
      type: object
      properties:
        healthy:
          type: boolean
        inSync:
          type: boolean
        resourceVersion:
          type: integer
          format: uint64
        counts:
          type: object
          additionalProperties:
            type: integer
            format: int
        nodes:
          type: array
          items:
            $ref: "#/components/schemas/Node"
        groups:
          type: array
          items:
            $ref: "#/components/schemas/GroupState"
        clusterVersion:
          $ref: "#/components/schemas/ClusterVersion"
        notices:
          type: array
          items:
            $ref: "#/components/schemas/Notice"
        placement:
          $ref: "#/components/schemas/ClusterPlacement"
      required:
      - healthy
      - inSync
      - resourceVersion
      - counts
      - nodes
      - groups
      - clusterVersion
      - notices
    ClusterVersion:
      type: object
      properties:
        current:
          type: integer
          format: uint32
        target:
          type: integer
          format: uint32
        heldBackBy:
          type: array
          items:
            $ref: "#/components/schemas/VersionHold"
        lateHolds:
          type: array
          items:
            type: string
      required:
      - current
      - target
      - heldBackBy
    Condition:
      type: object
      properties:
        type:
          type: string
        reason:
          type: string
        message:
          type: string
      required:
      - type
      - reason
      - message
    Connector:
      type: object
      properties:
        kind:
          type: string
          enum:
          - Queue
          - Connector
          - Client
          - Node
          - Exchange
          - QueueDefaults
          - Quota
          - Issuer
          - Definition
          - Pool
        metadata:
          $ref: "#/components/schemas/Metadata"
        spec:
          $ref: "#/components/schemas/ConnectorSpec"
        status:
          $ref: "#/components/schemas/ResourceStatus"
        live:
          anyOf:
          - $ref: "#/components/schemas/Live"
          - type: "null"
        changed:
          anyOf:
          - type: boolean
          - type: "null"
        dryRun:
          anyOf:
          - type: boolean
          - type: "null"
        activity:
          anyOf:
          - $ref: "#/components/schemas/ConnectorActivity"
          - type: "null"
      required:
      - kind
      - metadata
      - spec
      - status
      - live
    ConnectorActivity:
      type: object
      properties:
        uid:
          type: integer
          format: uint64
        name:
          type: string
        node:
          type: string
        phase:
          type: string
          enum:
          - Pending
          - Ready
          - Degraded
          - Deleting
        reason:
          type: string
        message:
          type: string
        evidence:
          type: string
        losses:
          type: array
          items:
            type: string
        basis:
          type: string
        messages:
          type: integer
          format: uint64
        bytes:
          type: integer
          format: uint64
        rejected:
          type: integer
          format: uint64
        duplicates:
          type: integer
          format: uint64
        attempts:
          type: integer
          format: uint64
      required:
      - uid
      - name
      - node
      - phase
      - reason
      - message
      - evidence
      - losses
      - basis
      - messages
      - bytes
      - rejected
      - duplicates
      - attempts
    ConnectorList:
      type: object
      properties:
        kind:
          type: string
        resourceVersion:
          type: integer
          format: uint64
        items:
          type: array
          items:
            $ref: "#/components/schemas/Connector"
        next:
          type: string
      required:
      - kind
      - resourceVersion
      - items
    ConnectorRequest:
      type: object
      properties:
        kind:
          type: string
          enum:
          - Queue
          - Connector
          - Client
          - Node
          - Exchange
          - QueueDefaults
          - Quota
          - Issuer
          - Definition
          - Pool
          - ""
        metadata:
          $ref: "#/components/schemas/RequestMetadata"
        spec:
          $ref: "#/components/schemas/ConnectorSpecInput"
        status:
          description: set by the node; ignored in a request
        live:
          description: set by the node; ignored in a request
        activity:
          description: set by the node; ignored in a request
        changed:
          description: set by the node; ignored in a request
        dryRun:
          description: set by the node; ignored in a request
        warnings:
          description: set by the node; ignored in a request
      additionalProperties: false
      required:
      - spec
    ConnectorSpec:
      type: object
      properties:
        protocol:
          type: string
        direction:
          type: string
        address:
          type: string
        policy:
          type: object
          additionalProperties:
            type: string
        queue:
          type: string
        evidence:
          type: string
        loss:
          type: string
        exchange:
          type: string
        routingKey:
          type: string
      required:
      - protocol
      - direction
      - address
      - evidence
      - loss
    ConnectorSpecInput:
      type: object
      properties:
        protocol:
          type: string
        direction:
          type: string
        address:
          type: string
        policy:
          type: object
          additionalProperties:
            type: string
        queue:
          type: string
        evidence:
          type: string
        loss:
          type: string
        exchange:
          type: string
        routingKey:
          type: string
      additionalProperties: false
      required:
      - protocol
      - direction
      - address
      - evidence
      - loss
    ConsensusSettings:
      type: object
      properties:
        election:
          type: number
        heartbeat:
          type: number
        streams:
          type: integer
          format: int
      required:
      - election
      - heartbeat
      - streams
    CopyResult:
      type: object
      properties:
        queue:
          type: string
        offset:
          anyOf:
          - type: integer
            format: uint64
          - type: "null"
        term:
          type: integer
          format: uint64
        outcome:
          type: string
        evidence:
          anyOf:
          - $ref: "#/components/schemas/Evidence"
          - type: "null"
        repeat:
          type: boolean
        code:
          type: string
        detail:
          type: string
      required:
      - queue
      - term
      - outcome
      - evidence
      - code
      - detail
    Counters:
      type: object
      properties:
        connections:
          type: integer
          format: int
        connectionsTotal:
          type: integer
          format: uint64
        refusals:
          type: object
          additionalProperties:
            type: integer
            format: uint64
        published:
          type: object
          additionalProperties:
            type: integer
            format: uint64
        indeterminate:
          type: integer
          format: uint64
        delivered:
          type: integer
          format: uint64
        settled:
          type: integer
          format: uint64
        bodyBytes:
          type: integer
          format: uint64
        logDropped:
          type: integer
          format: uint64
        udpDropped:
          type: integer
          format: uint64
        routed:
          type: object
          additionalProperties:
            type: integer
            format: uint64
        routedStopped:
          type: integer
          format: uint64
        routedOutdated:
          type: integer
          format: uint64
        latency:
          type: object
          additionalProperties:
            $ref: "#/components/schemas/Histogram"
        flushRounds:
          type: integer
          format: uint64
        directWrites:
          type: integer
          format: uint64
        flushFiles:
          type: integer
          format: uint64
        flushErrors:
          type: integer
          format: uint64
        flushSeconds:
          $ref: "#/components/schemas/Histogram"
        redo:
          $ref: "#/components/schemas/RedoCounters"
        disk:
          $ref: "#/components/schemas/Disk"
        scrub:
          $ref: "#/components/schemas/ScrubCounters"
        memory:
          $ref: "#/components/schemas/Memory"
        slow:
          type: string
        clockOffsetMs:
          type: integer
          format: int64
        consensus:
          $ref: "#/components/schemas/ConsensusSettings"
        kafka:
          $ref: "#/components/schemas/KafkaCounters"
        amqp:
          $ref: "#/components/schemas/AMQPCounters"
        certificate:
          $ref: "#/components/schemas/CertificateState"
        damaged:
          type: object
          additionalProperties:
            type: integer
            format: uint64
        setAside:
          type: integer
          format: uint64
        lyingAside:
          type: integer
          format: int
        recovering:
          type: integer
          format: int
        lastDataLoss:
          type: integer
          format: int64
        links:
          type: array
          items:
            $ref: "#/components/schemas/LinkCounters"
        quotaRefusals:
          type: object
          additionalProperties:
            type: integer
            format: uint64
        quotaHeld:
          type: integer
          format: int
        issuers:
          type: array
          items:
            $ref: "#/components/schemas/IssuerCounters"
      required:
      - connections
      - connectionsTotal
      - refusals
      - published
      - indeterminate
      - delivered
      - settled
      - bodyBytes
      - logDropped
      - flushRounds
      - flushFiles
      - flushErrors
      - flushSeconds
      - disk
      - scrub
      - consensus
      - damaged
      - setAside
      - lyingAside
    DataLoss:
      type: object
      properties:
        count:
          type: integer
          format: uint64
        events:
          type: array
          items:
            $ref: "#/components/schemas/LossEvent"
        acknowledged:
          type: integer
          format: uint64
      required:
      - count
      - events
    Deduplication:
      type: object
      properties:
        keys:
          type: integer
          format: uint64
        window:
          type: string
    DeduplicationInput:
      type: object
      properties:
        keys:
          type: integer
          format: uint64
        window:
          type: string
      additionalProperties: false
    DefaultValues:
      type: object
      properties:
        replicas:
          type: integer
          format: int
        limits:
          $ref: "#/components/schemas/QueueLimits"
        drainDeadline:
          type: string
        delivery:
          $ref: "#/components/schemas/DeliveryPolicy"
        compression:
          type: string
          enum:
          - none
          - s2
          - zstd
        deduplication:
          $ref: "#/components/schemas/Deduplication"
        history:
          $ref: "#/components/schemas/HistoryLimits"
        virtualHost:
          type: string
    DefaultValuesInput:
      type: object
      properties:
        replicas:
          type: integer
          format: int
        limits:
          $ref: "#/components/schemas/QueueLimitsInput"
        drainDeadline:
          type: string
        delivery:
          $ref: "#/components/schemas/DeliveryPolicyInput"
        compression:
          type: string
          enum:
          - none
          - s2
          - zstd
          - ""
        deduplication:
          $ref: "#/components/schemas/DeduplicationInput"
        history:
          $ref: "#/components/schemas/HistoryLimitsInput"
        virtualHost:
          type: string
      additionalProperties: false
    Definition:
      type: object
      properties:
        kind:
          type: string
          enum:
          - Queue
          - Connector
          - Client
          - Node
          - Exchange
          - QueueDefaults
          - Quota
          - Issuer
          - Definition
          - Pool
        metadata:
          $ref: "#/components/schemas/Metadata"
        spec:
          $ref: "#/components/schemas/DefinitionSpec"
        status:
          $ref: "#/components/schemas/ResourceStatus"
        changed:
          anyOf:
          - type: boolean
          - type: "null"
        dryRun:
          anyOf:
          - type: boolean
          - type: "null"
      required:
      - kind
      - metadata
      - spec
      - status
    DefinitionList:
      type: object
      properties:
        kind:
          type: string
        resourceVersion:
          type: integer
          format: uint64
        items:
          type: array
          items:
            $ref: "#/components/schemas/Definition"
        next:
          type: string
      required:
      - kind
      - resourceVersion
      - items
    DefinitionRequest:
      type: object
      properties:
        kind:
          type: string
          enum:
          - Queue
          - Connector
          - Client
          - Node
          - Exchange
          - QueueDefaults
          - Quota
          - Issuer
          - Definition
          - Pool
          - ""
        metadata:
          $ref: "#/components/schemas/RequestMetadata"
        spec:
          $ref: "#/components/schemas/DefinitionSpecInput"
        status:
          description: set by the node; ignored in a request
        live:
          description: set by the node; ignored in a request
        activity:
          description: set by the node; ignored in a request
        changed:
          description: set by the node; ignored in a request
        dryRun:
          description: set by the node; ignored in a request
        warnings:
          description: set by the node; ignored in a request
      additionalProperties: false
      required:
      - metadata
    DefinitionSpec:
      type: object
      properties:
        type:
          type: string
        virtualHost:
          type: string
        name:
          type: string
        value:
          type: string
      required:
      - type
      - virtualHost
      - value
    DefinitionSpecInput:
      type: object
      properties:
        type:
          type: string
        virtualHost:
          type: string
        name:
          type: string
        value:
          type: string
      additionalProperties: false
      required:
      - type
      - virtualHost
      - value
    DeliveryPolicy:
      type: object
      properties:
        maxAttempts:
          type: integer
          format: uint64
        backoff:
          oneOf:
          - type: string
          - $ref: "#/components/schemas/Backoff"
        ackTimeout:
          type: string
        deadLetterQueue:
          type: string
        ttl:
          type: string
        singleActiveConsumer:
          type: boolean
        deadLetterExchange:
          type: string
        deadLetterRoutingKey:
          type: string
        deadLetterEmptyKey:
          type: boolean
        maxLength:
          type: integer
          format: uint64
        maxLengthBytes:
          type: integer
          format: uint64
        groupConcurrency:
          type: integer
          format: uint64
        maxLengthZero:
          type: boolean
        maxLengthBytesZero:
          type: boolean
        ttlZero:
          type: boolean
        rejectPublish:
          type: boolean
        rejectPublishDlx:
          type: boolean
        keepUnroutable:
          type: boolean
        failedRetryDelay:
          type: string
        returnedRetryDelay:
          type: string
        maxRetryDelay:
          type: string
    DeliveryPolicyInput:
      type: object
      properties:
        maxAttempts:
          type: integer
          format: uint64
        backoff:
          oneOf:
          - type: string
          - $ref: "#/components/schemas/BackoffInput"
        ackTimeout:
          type: string
        deadLetterQueue:
          type: string
        ttl:
          type: string
        singleActiveConsumer:
          type: boolean
        deadLetterExchange:
          type: string
        deadLetterRoutingKey:
          type: string
        deadLetterEmptyKey:
          type: boolean
        maxLength:
          type: integer
          format: uint64
        maxLengthBytes:
          type: integer
          format: uint64
        groupConcurrency:
          type: integer
          format: uint64
        maxLengthZero:
          type: boolean
        maxLengthBytesZero:
          type: boolean
        ttlZero:
          type: boolean
        rejectPublish:
          type: boolean
        rejectPublishDlx:
          type: boolean
        keepUnroutable:
          type: boolean
        failedRetryDelay:
          type: string
        returnedRetryDelay:
          type: string
        maxRetryDelay:
          type: string
      additionalProperties: false
    Disk:
      type: object
      properties:
        state:
          type: string
        freeBytes:
          type: integer
          format: int64
        totalBytes:
          type: integer
          format: int64
        reserveBytes:
          type: integer
          format: int64
        saturatedFlushMs:
          type: integer
          format: int64
        saturatedLogs:
          type: integer
          format: int
        redo:
          type: string
      required:
      - state
      - freeBytes
      - totalBytes
      - reserveBytes
    Divergence:
      type: object
      properties:
        group:
          type: integer
          format: uint64
        replica:
          type: integer
          format: uint64
        dir:
          type: string
        index:
          type: integer
          format: uint64
        term:
          type: integer
          format: uint64
        nextOffset:
          type: integer
          format: uint64
        messages:
          type: integer
          format: uint64
        fromTerm:
          type: integer
          format: uint64
        fromOffset:
          type: integer
          format: uint64
        state:
          type: boolean
        against:
          type: integer
          format: uint64
      required:
      - group
      - replica
      - dir
      - index
      - term
      - nextOffset
      - messages
    EmptyQueue:
      type: object
      properties:
        uid:
          type: integer
          format: uint64
        in:
          type: integer
          format: uint64
    EmptyQueueInput:
      type: object
      properties:
        uid:
          type: integer
          format: uint64
        in:
          type: integer
          format: uint64
      additionalProperties: false
    EmptyQueues:
      type: object
      properties:
        items:
          type: array
          items:
            $ref: "#/components/schemas/EmptyQueue"
      required:
      - items
    EmptyQueuesInput:
      type: object
      properties:
        items:
          type: array
          items:
            $ref: "#/components/schemas/EmptyQueueInput"
      additionalProperties: false
      required:
      - items
    EndResponse:
      type: object
      properties:
        ids:
          type: array
          items:
            type: string
        dryRun:
          type: boolean
      required:
      - ids
      - dryRun
    ErrorBody:
      type: object
      properties:
        code:
          type: string
        name:
          type: string
        message:
          type: string
        detail:
          type: string
        retry:
          type: string
        field:
          type: string
        now: {}
        outcome:
          type: string
        cause:
          type: string
        harms:
          type: array
          items:
            $ref: "#/components/schemas/Harm"
      required:
      - code
      - name
      - message
      - detail
      - retry
      - field
      - now
    Event:
      type: object
      properties:
        type:
          type: string
          enum:
          - added
          - modified
          - deleted
          - progress
          - ended
        resourceVersion:
          type: integer
          format: uint64
        object: {}
        error:
          anyOf:
          - $ref: "#/components/schemas/ErrorBody"
          - type: "null"
      required:
      - type
      - resourceVersion
    Evidence:
      type: object
      properties:
        level:
          type: string
        flushed:
          anyOf:
          - type: boolean
          - type: "null"
        "n":
          type: integer
          format: uint32
      required:
      - level
    Exchange:
      type: object
      properties:
        kind:
          type: string
          enum:
          - Queue
          - Connector
          - Client
          - Node
          - Exchange
          - QueueDefaults
          - Quota
          - Issuer
          - Definition
          - Pool
        metadata:
          $ref: "#/components/schemas/Metadata"
        spec:
          $ref: "#/components/schemas/ExchangeSpec"
        status:
          $ref: "#/components/schemas/ExchangeStatus"
        live:
          anyOf:
          - $ref: "#/components/schemas/Live"
          - type: "null"
        changed:
          anyOf:
          - type: boolean
          - type: "null"
        dryRun:
          anyOf:
          - type: boolean
          - type: "null"
        warnings:
          type: array
          items:
            type: string
      required:
      - kind
      - metadata
      - spec
      - status
    ExchangeList:
      type: object
      properties:
        kind:
          type: string
        resourceVersion:
          type: integer
          format: uint64
        items:
          type: array
          items:
            $ref: "#/components/schemas/Exchange"
        next:
          type: string
      required:
      - kind
      - resourceVersion
      - items
    ExchangePermissions:
      type: object
      properties:
        publish:
          type: array
          items:
            type: string
        consume:
          type: array
          items:
            type: string
        admin:
          type: array
          items:
            type: string
    ExchangePermissionsInput:
      type: object
      properties:
        publish:
          type: array
          items:
            type: string
        consume:
          type: array
          items:
            type: string
        admin:
          type: array
          items:
            type: string
      additionalProperties: false
    ExchangeRequest:
      type: object
      properties:
        kind:
          type: string
          enum:
          - Queue
          - Connector
          - Client
          - Node
          - Exchange
          - QueueDefaults
          - Quota
          - Issuer
          - Definition
          - Pool
          - ""
        metadata:
          $ref: "#/components/schemas/RequestMetadata"
        spec:
          $ref: "#/components/schemas/ExchangeSpecInput"
        status:
          description: set by the node; ignored in a request
        live:
          description: set by the node; ignored in a request
        activity:
          description: set by the node; ignored in a request
        changed:
          description: set by the node; ignored in a request
        dryRun:
          description: set by the node; ignored in a request
        warnings:
          description: set by the node; ignored in a request
      additionalProperties: false
      required:
      - spec
    ExchangeResult:
      type: object
      properties:
        exchange:
          type: string
        seq:
          type: integer
          format: uint64
        outcome:
          type: string
        evidence:
          anyOf:
          - $ref: "#/components/schemas/Evidence"
          - type: "null"
        repeat:
          type: boolean
        code:
          type: string
        detail:
          type: string
        latency_ms:
          type: number
        copies:
          type: array
          items:
            $ref: "#/components/schemas/CopyResult"
      required:
      - exchange
      - seq
      - outcome
      - evidence
      - code
      - detail
      - latency_ms
      - copies
    ExchangeResults:
      type: object
      properties:
        results:
          type: array
          items:
            $ref: "#/components/schemas/ExchangeResult"
      required:
      - results
    ExchangeSpec:
      type: object
      properties:
        type:
          type: string
          enum:
          - direct
          - fanout
          - topic
          - headers
          - x-consistent-hash
          - x-modulus-hash
        autoDelete:
          type: boolean
        transient:
          type: boolean
        internal:
          type: boolean
        alternateExchange:
          type: string
        ignoredArguments:
          type: string
        virtualHost:
          type: string
        delayed:
          type: boolean
        hashHeader:
          type: string
        hashProperty:
          type: string
        declaredArguments:
          type: string
      required:
      - type
    ExchangeSpecInput:
      type: object
      properties:
        type:
          type: string
          enum:
          - direct
          - fanout
          - topic
          - headers
          - x-consistent-hash
          - x-modulus-hash
          - ""
        autoDelete:
          type: boolean
        transient:
          type: boolean
        internal:
          type: boolean
        alternateExchange:
          type: string
        ignoredArguments:
          type: string
        virtualHost:
          type: string
        delayed:
          type: boolean
        hashHeader:
          type: string
        hashProperty:
          type: string
        declaredArguments:
          type: string
      additionalProperties: false
    ExchangeStatus:
      type: object
      properties:
        observedGeneration:
          type: integer
          format: uint64
        phase:
          type: string
          enum:
          - Pending
          - Ready
          - Degraded
          - Deleting
        bindings:
          type: integer
          format: int
        setBy:
          type: string
        alternateStopped:
          type: string
      required:
      - observedGeneration
      - phase
      - bindings
    Exclusive:
      type: object
      properties:
        node:
          type: string
        incarnation:
          type: integer
          format: uint64
        connection:
          type: integer
          format: uint64
      required:
      - node
      - incarnation
      - connection
    ExclusiveInput:
      type: object
      properties:
        node:
          type: string
        incarnation:
          type: integer
          format: uint64
        connection:
          type: integer
          format: uint64
      additionalProperties: false
      required:
      - node
      - incarnation
      - connection
    Exit:
      type: object
      properties:
        node:
          type: integer
          format: uint64
        disk:
          type: string
        why:
          type: string
        diverged:
          type: array
          items:
            $ref: "#/components/schemas/Divergence"
      required:
      - node
      - why
    Facts:
      type: object
      properties:
        node:
          type: integer
          format: uint64
        name:
          type: string
        at:
          type: integer
          format: int64
        why:
          type: string
        disk:
          anyOf:
          - $ref: "#/components/schemas/Disk"
          - type: "null"
        groups:
          type: array
          items:
            $ref: "#/components/schemas/Group"
        pooled:
          type: array
          items:
            $ref: "#/components/schemas/PooledQueue"
        fixedAt:
          type: integer
          format: int64
        exits:
          type: array
          items:
            $ref: "#/components/schemas/Exit"
        reached:
          type: array
          items:
            type: integer
            format: uint64
        tunnels:
          type: array
          items:
            $ref: "#/components/schemas/Tunnel"
        slow:
          type: string
        clockOffsetMs:
          type: integer
          format: int64
        lastHeld:
          type: boolean
        kafka:
          anyOf:
          - $ref: "#/components/schemas/KafkaListener"
          - type: "null"
        maxClusterVersion:
          type: integer
          format: uint32
        holdVersion:
          type: integer
          format: uint32
        diverged:
          type: array
          items:
            $ref: "#/components/schemas/Divergence"
        failures:
          type: array
          items:
            $ref: "#/components/schemas/Failure"
        latency:
          type: object
          additionalProperties:
            $ref: "#/components/schemas/Histogram"
        connectors:
          type: array
          items:
            $ref: "#/components/schemas/ConnectorActivity"
        certificate:
          $ref: "#/components/schemas/CertificateState"
        issuers:
          type: array
          items:
            $ref: "#/components/schemas/IssuerKeys"
        memory:
          $ref: "#/components/schemas/Memory"
        unopened:
          type: integer
          format: int
        unchecked:
          type: integer
          format: int
        build:
          $ref: "#/components/schemas/Version"
        process:
          $ref: "#/components/schemas/Process"
        overruns:
          type: array
          items:
            $ref: "#/components/schemas/Overrun"
        routeGaps:
          type: array
          items:
            $ref: "#/components/schemas/RouteGap"
        start:
          $ref: "#/components/schemas/Start"
        opened:
          type: integer
          format: uint64
        putBack:
          type: array
          items:
            type: integer
            format: uint64
        usage:
          anyOf:
          - $ref: "#/components/schemas/Usage"
          - type: "null"
      required:
      - node
      - name
      - at
      - why
      - disk
      - groups
    Failure:
      type: object
      properties:
        uid:
          type: integer
          format: uint64
        reason:
          type: string
        message:
          type: string
      required:
      - uid
      - reason
      - message
    Finding:
      type: object
      properties:
        group:
          type: string
        why:
          type: string
        needed:
          type: string
      required:
      - group
      - why
      - needed
    Follower:
      type: object
      properties:
        replica:
          type: integer
          format: uint64
        node:
          type: integer
          format: uint64
        learner:
          type: boolean
        match:
          type: integer
          format: uint64
        state:
          type: string
        heardMs:
          type: integer
          format: int64
        caughtUpMs:
          type: integer
          format: int64
        disk:
          type: string
      required:
      - replica
      - node
      - learner
      - match
      - state
      - heardMs
      - caughtUpMs
      - disk
    Founder:
      type: object
      properties:
        replica:
          type: integer
          format: uint64
        number:
          type: integer
          format: uint64
      required:
      - replica
      - number
    Gap:
      type: object
      properties:
        reason:
          type: string
        from:
          type: integer
          format: uint64
        end:
          type: integer
          format: uint64
        cursor:
          type: string
      required:
      - reason
      - from
      - end
      - cursor
    GapRefusal:
      type: object
      properties:
        code:
          type: string
        name:
          type: string
        message:
          type: string
        detail:
          type: string
        retry:
          type: string
        field:
          type: string
        now: {}
        outcome:
          type: string
        cause:
          type: string
        harms:
          type: array
          items:
            $ref: "#/components/schemas/Harm"
        gap:
          $ref: "#/components/schemas/Gap"
      required:
      - code
      - name
      - message
      - detail
      - retry
      - field
      - now
      - gap
    Group:
      type: object
      properties:
        id:
          type: integer
          format: uint64
        queue:
          type: string
        role:
          type: string
          enum:
          - follower
          - candidate
          - leader
          - owner
          - learner
        term:
          type: integer
          format: uint64
        first:
          type: integer
          format: uint64
        written:
          type: integer
          format: uint64
        flushed:
          type: integer
          format: uint64
        committed:
          type: integer
          format: uint64
        applied:
          type: integer
          format: uint64
        waiting:
          type: integer
          format: uint64
        stalledMs:
          type: integer
          format: int64
        trouble:
          type: string
        diskFull:
          type: boolean
        damage:
          anyOf:
          - $ref: "#/components/schemas/GroupDamage"
          - type: "null"
        replication:
          anyOf:
          - $ref: "#/components/schemas/Replication"
          - type: "null"
        live:
          anyOf:
          - $ref: "#/components/schemas/Live"
          - type: "null"
        termStarts:
          anyOf:
          - type: array
            items:
              $ref: "#/components/schemas/TermStart"
          - type: "null"
        tail:
          anyOf:
          - $ref: "#/components/schemas/Tail"
          - type: "null"
        dormant:
          type: boolean
      required:
      - id
      - queue
      - role
      - term
      - first
      - written
      - flushed
      - committed
      - applied
      - waiting
      - stalledMs
      - trouble
      - diskFull
      - damage
      - replication
      - live
    GroupDamage:
      type: object
      properties:
        found:
          type: integer
          format: uint64
        mended:
          type: integer
          format: uint64
        open:
          type: integer
          format: int
        why:
          type: string
        stays:
          type: string
        deviceFailed:
          type: boolean
        offset:
          anyOf:
          - type: integer
            format: uint64
          - type: "null"
        queue:
          type: string
      required:
      - found
      - mended
      - open
      - why
      - stays
    GroupQuorum:
      type: object
      properties:
        group:
          type: string
        errorCode:
          type: integer
          format: int16
        errorMessage:
          anyOf:
          - type: string
          - type: "null"
        leaderId:
          type: integer
          format: int32
        leaderEpoch:
          type: integer
          format: int32
        highWatermark:
          type: integer
          format: int64
        currentVoters:
          type: array
          items:
            $ref: "#/components/schemas/ReplicaState"
        committedVoters:
          type: array
          items:
            $ref: "#/components/schemas/ReplicaState"
        observers:
          type: array
          items:
            $ref: "#/components/schemas/ReplicaState"
      required:
      - group
      - errorCode
      - leaderId
      - leaderEpoch
      - highWatermark
      - currentVoters
      - observers
    GroupState:
      type: object
      properties:
        group:
          type: string
        id:
          type: integer
          format: uint64
        health:
          type: string
          enum:
          - healthy
          - changing
          - degraded
          - unknown
          - unavailable
        why:
          type: string
        remedy:
          type: string
        leader:
          type: string
        leaderNode:
          type: integer
          format: uint64
        term:
          type: integer
          format: uint64
        factor:
          type: integer
          format: int
        inStep:
          type: integer
          format: int
        behindEntries:
          type: integer
          format: int64
        behindMs:
          type: integer
          format: int64
        committed:
          type: integer
          format: uint64
        waiting:
          type: integer
          format: uint64
        stalledMs:
          type: integer
          format: int64
        committedVoters:
          type: array
          items:
            type: integer
            format: uint64
        currentVoters:
          type: array
          items:
            type: integer
            format: uint64
        changing:
          type: boolean
        dormant:
          type: boolean
        unlisted:
          type: integer
          format: int
      required:
      - group
      - id
      - health
      - why
      - remedy
      - leader
      - leaderNode
      - term
      - factor
      - inStep
      - behindEntries
      - behindMs
      - committed
      - waiting
      - stalledMs
      - committedVoters
      - currentVoters
      - changing
    HTTPSList:
      type: object
      properties:
        nodes:
          type: array
          items:
            $ref: "#/components/schemas/HTTPSNode"
      required:
      - nodes
    HTTPSNode:
      type: object
      properties:
        name:
          type: string
        known:
          type: boolean
        url:
          type: string
        port:
          type: integer
          format: int
        authority:
          type: string
        proxied:
          type: boolean
      required:
      - name
      - known
    Harm:
      type: object
      properties:
        kind:
          type: string
        text:
          type: string
        of:
          type: string
      required:
      - kind
      - text
    HealthBody:
      type: object
      properties:
        ok:
          type: boolean
        problems:
          type: array
          items:
            $ref: "#/components/schemas/Problem"
      required:
      - ok
      - problems
    Histogram:
      type: object
      properties:
        bounds:
          type: array
          items:
            type: number
        counts:
          type: array
          items:
            type: integer
            format: uint64
        count:
          type: integer
          format: uint64
        sum:
          type: number
      required:
      - bounds
      - counts
      - count
      - sum
    History:
      type: object
      properties:
        first:
          type: integer
          format: uint64
        end:
          type: integer
          format: uint64
        messages:
          type: integer
          format: uint64
        bytes:
          type: integer
          format: uint64
        oldestAgeSeconds:
          type: number
        connected:
          type: integer
          format: uint64
        named:
          type: integer
          format: int
        held:
          type: integer
          format: int
        maxLag:
          type: integer
          format: uint64
        totalLag:
          type: integer
          format: uint64
        missed:
          type: integer
          format: uint64
        slowestLag:
          type: integer
          format: uint64
        slowestLagSeconds:
          type: number
        atRisk:
          type: integer
          format: int
        overtaken:
          type: integer
          format: int
        missedRecently:
          type: boolean
      required:
      - first
      - end
      - messages
      - bytes
      - oldestAgeSeconds
      - connected
      - named
      - held
      - maxLag
      - totalLag
      - missed
      - slowestLag
      - slowestLagSeconds
      - atRisk
      - overtaken
    HistoryLimits:
      type: object
      properties:
        age:
          type: string
        bytes:
          type: integer
          format: uint64
    HistoryLimitsInput:
      type: object
      properties:
        age:
          type: string
        bytes:
          type: integer
          format: uint64
      additionalProperties: false
    HistoryOrigin:
      type: object
      properties:
        uid:
          type: integer
          format: uint64
        end:
          type: integer
          format: uint64
        generation:
          type: integer
          format: uint64
        epochs:
          type: array
          items:
            type: integer
            format: uint64
      required:
      - uid
      - end
    HistoryOriginInput:
      type: object
      properties:
        uid:
          type: integer
          format: uint64
        end:
          type: integer
          format: uint64
        generation:
          type: integer
          format: uint64
        epochs:
          type: array
          items:
            type: integer
            format: uint64
      additionalProperties: false
      required:
      - uid
      - end
    HistoryOrigins:
      type: object
      properties:
        origins:
          type: array
          items:
            $ref: "#/components/schemas/HistoryOrigin"
      required:
      - origins
    HistoryPage:
      type: object
      properties:
        messages:
          type: array
          items:
            $ref: "#/components/schemas/Message"
        cursor:
          type: string
        more:
          type: boolean
        first:
          type: integer
          format: uint64
        end:
          type: integer
          format: uint64
        truncated:
          type: boolean
        missed:
          anyOf:
          - $ref: "#/components/schemas/Gap"
          - type: "null"
        gap:
          anyOf:
          - $ref: "#/components/schemas/Gap"
          - type: "null"
      required:
      - messages
      - cursor
      - more
      - first
      - end
      - truncated
    Hold:
      type: object
      properties:
        uid:
          type: integer
          format: uint64
        moved:
          type: integer
          format: uint64
      required:
      - uid
      - moved
    Holder:
      type: object
      properties:
        subscription:
          type: string
        client:
          type: string
        from:
          type: string
        state:
          type: string
        messages:
          type: integer
          format: uint64
        offset:
          type: integer
          format: uint64
        heldSeconds:
          type: number
        connection:
          type: string
        tag:
          type: string
      required:
      - subscription
      - client
      - from
      - state
      - messages
      - offset
      - heldSeconds
    Issuer:
      type: object
      properties:
        kind:
          type: string
          enum:
          - Queue
          - Connector
          - Client
          - Node
          - Exchange
          - QueueDefaults
          - Quota
          - Issuer
          - Definition
          - Pool
        metadata:
          $ref: "#/components/schemas/Metadata"
        spec:
          $ref: "#/components/schemas/IssuerSpec"
        status:
          $ref: "#/components/schemas/ResourceStatus"
        changed:
          anyOf:
          - type: boolean
          - type: "null"
        dryRun:
          anyOf:
          - type: boolean
          - type: "null"
        warnings:
          type: array
          items:
            type: string
      required:
      - kind
      - metadata
      - spec
      - status
    IssuerCounters:
      type: object
      properties:
        issuer:
          type: string
        keys:
          type: integer
          format: int
        failing:
          type: boolean
        fetchedAt:
          type: integer
          format: int64
        tokens:
          type: object
          additionalProperties:
            type: integer
            format: uint64
      required:
      - issuer
      - keys
      - failing
      - fetchedAt
      - tokens
    IssuerKeys:
      type: object
      properties:
        issuer:
          type: string
        keys:
          type: integer
          format: int
        failure:
          type: string
      required:
      - issuer
      - keys
    IssuerList:
      type: object
      properties:
        kind:
          type: string
        resourceVersion:
          type: integer
          format: uint64
        items:
          type: array
          items:
            $ref: "#/components/schemas/Issuer"
        next:
          type: string
      required:
      - kind
      - resourceVersion
      - items
    IssuerLogin:
      type: object
      properties:
        clientId:
          type: string
        scopes:
          type: array
          items:
            type: string
        parameters:
          type: object
          additionalProperties:
            type: string
        clientSecretFile:
          type: string
        deviceClientId:
          type: string
        deviceClientSecretFile:
          type: string
      required:
      - clientId
    IssuerLoginInput:
      type: object
      properties:
        clientId:
          type: string
        scopes:
          type: array
          items:
            type: string
        parameters:
          type: object
          additionalProperties:
            type: string
        clientSecretFile:
          type: string
        deviceClientId:
          type: string
        deviceClientSecretFile:
          type: string
      additionalProperties: false
      required:
      - clientId
    IssuerRequest:
      type: object
      properties:
        kind:
          type: string
          enum:
          - Queue
          - Connector
          - Client
          - Node
          - Exchange
          - QueueDefaults
          - Quota
          - Issuer
          - Definition
          - Pool
          - ""
        metadata:
          $ref: "#/components/schemas/RequestMetadata"
        spec:
          $ref: "#/components/schemas/IssuerSpecInput"
        status:
          description: set by the node; ignored in a request
        live:
          description: set by the node; ignored in a request
        activity:
          description: set by the node; ignored in a request
        changed:
          description: set by the node; ignored in a request
        dryRun:
          description: set by the node; ignored in a request
        warnings:
          description: set by the node; ignored in a request
      additionalProperties: false
      required:
      - metadata
    IssuerRule:
      type: object
      properties:
        claims:
          type: object
          additionalProperties:
            type: string
        client:
          type: string
      required:
      - claims
      - client
    IssuerRuleInput:
      type: object
      properties:
        claims:
          type: object
          additionalProperties:
            type: string
        client:
          type: string
      additionalProperties: false
      required:
      - claims
      - client
    IssuerSpec:
      type: object
      properties:
        url:
          type: string
        audience:
          type: string
        clientIds:
          type: array
          items:
            type: string
        keysUrl:
          type: string
        keys:
          type: string
        ca:
          type: string
        login:
          $ref: "#/components/schemas/IssuerLogin"
        rules:
          type: array
          items:
            $ref: "#/components/schemas/IssuerRule"
      required:
      - url
      - audience
      - rules
    IssuerSpecInput:
      type: object
      properties:
        url:
          type: string
        audience:
          type: string
        clientIds:
          type: array
          items:
            type: string
        keysUrl:
          type: string
        keys:
          type: string
        ca:
          type: string
        login:
          $ref: "#/components/schemas/IssuerLoginInput"
        rules:
          type: array
          items:
            $ref: "#/components/schemas/IssuerRuleInput"
      additionalProperties: false
      required:
      - url
      - audience
      - rules
    JoinAMQP:
      type: object
      properties:
        portOffset:
          type: integer
          format: int
        declare:
          type: string
        plaintext:
          type: boolean
        stopWait:
          type: string
        deliveryCount:
          type: string
        autoDelete:
          type: string
        priorities:
          type: string
        globalPrefetch:
          type: string
        handover:
          type: string
        temporaryQueues:
          type: integer
          format: int
        temporaryQueuesPerSecond:
          type: integer
          format: int
      required:
      - portOffset
    JoinSettings:
      type: object
      properties:
        cluster:
          type: string
        trust:
          type: array
          items:
            $ref: "#/components/schemas/TrustedKey"
        messageMax:
          type: integer
          format: int64
        election:
          type: string
        heartbeat:
          type: string
        streams:
          type: integer
          format: int
        amqp:
          anyOf:
          - $ref: "#/components/schemas/JoinAMQP"
          - type: "null"
        fileKeys:
          type: array
          items:
            type: string
      required:
      - cluster
      - trust
    KafkaCounters:
      type: object
      properties:
        connections:
          type: integer
          format: int
        connectionsTotal:
          type: integer
          format: uint64
        answered:
          type: integer
          format: uint64
        refused:
          type: integer
          format: uint64
      required:
      - connections
      - connectionsTotal
      - answered
      - refused
    KafkaListener:
      type: object
      properties:
        listen:
          type: string
        advertise:
          type: string
      required:
      - listen
    KeyWindow:
      type: object
      properties:
        seconds:
          anyOf:
          - type: number
          - type: "null"
        keys:
          type: integer
          format: uint64
      required:
      - seconds
    KeyWindowRequest:
      type: object
      properties:
        routingKeys:
          type: array
          items:
            type: string
      additionalProperties: false
      required:
      - routingKeys
    LatencyList:
      type: object
      properties:
        nodes:
          type: array
          items:
            $ref: "#/components/schemas/NodeLatency"
      required:
      - nodes
    LeaseRequest:
      type: object
      properties:
        lease:
          type: string
        cursor:
          type: string
        release:
          type: boolean
      additionalProperties: false
      required:
      - lease
    LeftOutDefault:
      type: object
      properties:
        field:
          type: string
        why:
          type: string
      required:
      - field
      - why
    Lifetime:
      type: object
      properties:
        autoDelete:
          type: boolean
        expires:
          type: string
        exclusive:
          $ref: "#/components/schemas/Exclusive"
    LifetimeInput:
      type: object
      properties:
        autoDelete:
          type: boolean
        expires:
          type: string
        exclusive:
          $ref: "#/components/schemas/ExclusiveInput"
      additionalProperties: false
    LinkCounters:
      type: object
      properties:
        peer:
          type: integer
          format: uint64
        up:
          type: boolean
        roundTrip:
          type: number
        raftBytes:
          type: integer
          format: uint64
        payloadBytes:
          type: integer
          format: uint64
        sent:
          type: integer
          format: uint64
        received:
          type: integer
          format: uint64
        underWay:
          type: integer
          format: int
        saturated:
          type: integer
          format: uint64
        gaps:
          type: integer
          format: uint64
        dropped:
          type: object
          additionalProperties:
            type: integer
            format: uint64
        dials:
          type: integer
          format: uint64
      required:
      - peer
      - up
      - roundTrip
      - raftBytes
      - payloadBytes
      - sent
      - received
      - underWay
      - saturated
      - gaps
      - dropped
      - dials
    Live:
      type: object
      properties:
        leader:
          type: string
        term:
          type: integer
          format: uint64
        in:
          type: integer
          format: uint64
        ready:
          type: integer
          format: uint64
        unsettled:
          type: integer
          format: uint64
        accepted:
          type: integer
          format: uint64
        rejected:
          type: integer
          format: uint64
        purged:
          type: integer
          format: uint64
        released:
          type: integer
          format: uint64
        bytes:
          type: integer
          format: uint64
        diskBytes:
          type: integer
          format: uint64
        subscriptions:
          type: integer
          format: int
        consumers:
          type: integer
          format: int
        producers:
          type: integer
          format: int
        trouble:
          type: string
        delayed:
          type: integer
          format: uint64
        dead:
          type: integer
          format: uint64
        deadLettered:
          type: integer
          format: uint64
        redriven:
          type: integer
          format: uint64
        expired:
          type: integer
          format: uint64
        exhausted:
          type: integer
          format: uint64
        dropped:
          type: integer
          format: uint64
        timedOut:
          type: integer
          format: uint64
        blocked:
          type: integer
          format: uint64
        messageGroups:
          type: integer
          format: int
        oldestAgeSeconds:
          type: number
        oldestReadyAgeSeconds:
          type: number
        raisedTtl:
          type: boolean
        deadLetterTrouble:
          type: string
        keys:
          type: integer
          format: uint64
        repeats:
          type: integer
          format: uint64
        keyWindowSeconds:
          type: number
        dataLoss:
          anyOf:
          - $ref: "#/components/schemas/DataLoss"
          - type: "null"
        stalledSeconds:
          type: number
        streamed:
          type: integer
          format: uint64
        history:
          anyOf:
          - $ref: "#/components/schemas/History"
          - type: "null"
        pause:
          anyOf:
          - $ref: "#/components/schemas/Pause"
          - type: "null"
        refused:
          type: integer
          format: uint64
        dormant:
          type: boolean
        notices:
          anyOf:
          - type: array
            items:
              $ref: "#/components/schemas/Notice"
          - type: "null"
      required:
      - leader
      - term
      - in
      - ready
      - unsettled
      - accepted
      - rejected
      - purged
      - released
      - bytes
      - diskBytes
      - subscriptions
      - consumers
      - producers
      - trouble
    Load:
      type: object
      properties:
        depth:
          type: integer
          format: uint64
        unsettled:
          type: integer
          format: uint64
        consumers:
          type: integer
          format: int
        oldestAgeSeconds:
          type: number
        rates:
          anyOf:
          - $ref: "#/components/schemas/Rates"
          - type: "null"
        bytes:
          type: integer
          format: uint64
      required:
      - depth
      - unsettled
      - consumers
      - oldestAgeSeconds
      - rates
      - bytes
    LossEvent:
      type: object
      properties:
        fromOffset:
          type: integer
          format: uint64
        term:
          type: integer
          format: uint64
      required:
      - fromOffset
      - term
    Manifests:
      type: object
      properties:
        items:
          type: array
          items:
            type: array
            items:
              type: integer
              format: uint8
      additionalProperties: false
      required:
      - items
    MemberAddress:
      type: object
      properties:
        name:
          type: string
        fingerprint:
          type: string
        address:
          type: string
        state:
          type: string
          enum:
          - joining
          - member
          - draining
          - removing
        https:
          type: string
      required:
      - name
      - fingerprint
      - address
    MemberList:
      type: object
      properties:
        resourceVersion:
          type: integer
          format: uint64
        members:
          type: array
          items:
            $ref: "#/components/schemas/MemberAddress"
        clusterAdmin:
          type: boolean
        features:
          type: array
          items:
            type: string
      required:
      - resourceVersion
      - members
      - clusterAdmin
    MemberLive:
      type: object
      properties:
        reached:
          type: boolean
        why:
          type: string
        replicas:
          type: integer
          format: int
        leads:
          type: integer
          format: int
        disk:
          anyOf:
          - $ref: "#/components/schemas/Disk"
          - type: "null"
        dormant:
          type: integer
          format: int
        unopened:
          type: integer
          format: int
        build:
          $ref: "#/components/schemas/Version"
        memory:
          $ref: "#/components/schemas/Memory"
        process:
          $ref: "#/components/schemas/Process"
      required:
      - reached
      - why
      - replicas
      - leads
      - disk
    Memory:
      type: object
      properties:
        budget:
          type: integer
          format: int64
        incoming:
          $ref: "#/components/schemas/MemoryPool"
        outgoing:
          $ref: "#/components/schemas/MemoryPool"
        consumers:
          type: integer
          format: int64
      required:
      - budget
      - incoming
      - outgoing
    MemoryPool:
      type: object
      properties:
        limit:
          type: integer
          format: int64
        used:
          type: integer
          format: int64
        waiting:
          type: integer
          format: int
        waits:
          type: integer
          format: uint64
        full:
          type: boolean
      required:
      - limit
      - used
      - waiting
      - waits
      - full
    Message:
      type: object
      properties:
        offset:
          type: integer
          format: uint64
        attempt:
          type: integer
          format: uint64
        receipt:
          type: string
        redelivered:
          type: boolean
        cursor:
          type: string
        time:
          type: string
        producer:
          type: string
        seq:
          type: integer
          format: uint64
        priority:
          type: integer
          format: uint8
        group:
          type: string
        exchange:
          type: string
        routingKey:
          type: string
        headers:
          type: object
          additionalProperties:
            type: string
        headersBase64:
          type: object
          additionalProperties:
            type: string
        delaySeconds:
          type: number
        ttlSeconds:
          type: number
        dead:
          type: string
        ageSeconds:
          type: number
        lastError:
          type: string
        holder:
          anyOf:
          - $ref: "#/components/schemas/MessageHolder"
          - type: "null"
        size:
          type: integer
          format: int64
        truncated:
          type: boolean
        bodyError:
          type: string
        body:
          anyOf:
          - type: string
          - type: "null"
        bodyBase64:
          anyOf:
          - type: string
          - type: "null"
      required:
      - offset
      - attempt
      - headers
      - size
      - truncated
    MessageGroup:
      type: object
      properties:
        name:
          type: string
        waiting:
          type: integer
          format: uint64
        blocked:
          type: integer
          format: uint64
        unsettled:
          type: integer
          format: uint64
        offset:
          type: integer
          format: uint64
        oldestAgeSeconds:
          type: number
        attempts:
          type: integer
          format: uint64
        delaySeconds:
          type: number
        lastError:
          type: string
        holder:
          anyOf:
          - $ref: "#/components/schemas/Holder"
          - type: "null"
      required:
      - name
      - waiting
      - blocked
      - unsettled
      - offset
      - oldestAgeSeconds
    MessageGroupList:
      type: object
      properties:
        items:
          type: array
          items:
            $ref: "#/components/schemas/MessageGroup"
        total:
          type: integer
          format: int
      required:
      - items
      - total
    MessageHolder:
      type: object
      properties:
        heldSeconds:
          type: number
        subscription:
          type: string
        client:
          type: string
        from:
          type: string
      required:
      - heldSeconds
    Metadata:
      type: object
      properties:
        name:
          type: string
        uid:
          type: integer
          format: uint64
        generation:
          type: integer
          format: uint64
        resourceVersion:
          type: integer
          format: uint64
        creationTimestamp:
          type: integer
          format: int64
        deletionTimestamp:
          type: integer
          format: int64
        drainUntil:
          type: integer
          format: int64
      required:
      - name
    Node:
      type: object
      properties:
        kind:
          type: string
          enum:
          - Queue
          - Connector
          - Client
          - Node
          - Exchange
          - QueueDefaults
          - Quota
          - Issuer
          - Definition
          - Pool
        metadata:
          $ref: "#/components/schemas/Metadata"
        spec:
          $ref: "#/components/schemas/NodeSpec"
        status:
          $ref: "#/components/schemas/NodeStatus"
        live:
          anyOf:
          - $ref: "#/components/schemas/MemberLive"
          - type: "null"
        changed:
          anyOf:
          - type: boolean
          - type: "null"
        dryRun:
          anyOf:
          - type: boolean
          - type: "null"
      required:
      - kind
      - metadata
      - spec
      - status
      - live
    NodeAnswer:
      type: object
      properties:
        node:
          $ref: "#/components/schemas/Node"
        changed:
          type: boolean
        dryRun:
          type: boolean
        verdict:
          $ref: "#/components/schemas/Verdict"
      required:
      - node
      - changed
      - dryRun
      - verdict
    NodeLatency:
      type: object
      properties:
        node:
          type: string
        why:
          type: string
        levels:
          type: object
          additionalProperties:
            $ref: "#/components/schemas/Histogram"
      required:
      - node
      - why
      - levels
    NodeList:
      type: object
      properties:
        kind:
          type: string
        resourceVersion:
          type: integer
          format: uint64
        items:
          type: array
          items:
            $ref: "#/components/schemas/Node"
        next:
          type: string
      required:
      - kind
      - resourceVersion
      - items
    NodeReplica:
      type: object
      properties:
        node:
          type: string
        key:
          type: string
        replica:
          type: integer
          format: uint64
        answers:
          type: boolean
        start:
          $ref: "#/components/schemas/Start"
        serves:
          type: boolean
        flushed:
          type: integer
          format: uint64
        opened:
          type: integer
          format: uint64
        damaged:
          type: integer
          format: uint64
        trouble:
          type: string
      required:
      - node
      - replica
      - answers
      - serves
      - flushed
      - opened
    NodeRequest:
      type: object
      properties:
        kind:
          type: string
          enum:
          - Queue
          - Connector
          - Client
          - Node
          - Exchange
          - QueueDefaults
          - Quota
          - Issuer
          - Definition
          - Pool
          - ""
        metadata:
          $ref: "#/components/schemas/RequestMetadata"
        spec:
          $ref: "#/components/schemas/NodeSpecInput"
        status:
          description: set by the node; ignored in a request
        live:
          description: set by the node; ignored in a request
        changed:
          description: set by the node; ignored in a request
        dryRun:
          description: set by the node; ignored in a request
      additionalProperties: false
      required:
      - metadata
      - spec
    NodeSpec:
      type: object
      properties:
        fingerprint:
          type: string
        address:
          type: string
        admin:
          type: string
      required:
      - fingerprint
      - address
      - admin
    NodeSpecInput:
      type: object
      properties:
        fingerprint:
          type: string
        address:
          type: string
        admin:
          type: string
      additionalProperties: false
      required:
      - fingerprint
    NodeStatus:
      type: object
      properties:
        state:
          type: string
          enum:
          - joining
          - member
          - draining
          - removing
        voter:
          type: boolean
        disk:
          type: string
        incarnation:
          type: integer
          format: uint64
        nonce:
          type: string
        conditions:
          type: array
          items:
            $ref: "#/components/schemas/Condition"
        zone:
          type: string
      required:
      - state
      - voter
      - disk
      - incarnation
    NodeUsage:
      type: object
      properties:
        node:
          type: string
        usage:
          anyOf:
          - $ref: "#/components/schemas/Usage"
          - type: "null"
      required:
      - node
      - usage
    Notice:
      type: object
      properties:
        object:
          type: string
        state:
          type: string
        reason:
          type: string
        message:
          type: string
        unhealthy:
          type: boolean
      required:
      - object
      - state
      - reason
      - message
      - unhealthy
    OutdatedQueue:
      type: object
      properties:
        name:
          type: string
        spec:
          $ref: "#/components/schemas/QueueSpec"
        updated:
          $ref: "#/components/schemas/QueueSpec"
        defaults:
          anyOf:
          - $ref: "#/components/schemas/TakenDefaults"
          - type: "null"
        resourceVersion:
          type: integer
          format: uint64
      required:
      - name
      - spec
      - updated
      - resourceVersion
    OutdatedQueues:
      type: object
      properties:
        items:
          type: array
          items:
            $ref: "#/components/schemas/OutdatedQueue"
      required:
      - items
    Overrun:
      type: object
      properties:
        client:
          type: string
        stalled:
          type: integer
          format: int
        ended:
          type: integer
          format: uint64
        quota:
          type: string
        dropped:
          type: integer
          format: uint64
    Overview:
      type: object
      properties:
        ageSeconds:
          type: number
        refreshSeconds:
          type: number
        healthy:
          type: boolean
        counts:
          type: object
          additionalProperties:
            type: integer
            format: int
        problems:
          type: array
          items:
            $ref: "#/components/schemas/OverviewProblem"
        problemCount:
          type: integer
          format: int
        nodes:
          type: array
          items:
            $ref: "#/components/schemas/Node"
        counters:
          $ref: "#/components/schemas/Counters"
        queueCount:
          type: integer
          format: int
        totals:
          $ref: "#/components/schemas/Load"
        uncounted:
          type: integer
          format: int
        matched:
          type: integer
          format: int
        offset:
          type: integer
          format: int
        queues:
          type: array
          items:
            $ref: "#/components/schemas/QueueRow"
        virtualHosts:
          type: array
          items:
            type: string
      required:
      - ageSeconds
      - refreshSeconds
      - healthy
      - counts
      - problems
      - problemCount
      - nodes
      - counters
      - queueCount
      - totals
      - matched
      - offset
      - queues
    OverviewProblem:
      type: object
      properties:
        object:
          type: string
        state:
          type: string
        why:
          type: string
        remedy:
          type: string
      required:
      - object
      - state
      - why
      - remedy
    Password:
      type: object
      properties:
        hash:
          type: string
        replaces:
          type: string
      required:
      - hash
    PasswordInput:
      type: object
      properties:
        hash:
          type: string
        replaces:
          type: string
      additionalProperties: false
      required:
      - hash
    Pause:
      type: object
      properties:
        seconds:
          type: number
        leftSeconds:
          type: number
        ownerless:
          type: boolean
      required:
      - seconds
    PauseResponse:
      type: object
      properties:
        queue:
          type: string
        wasPaused:
          type: boolean
        unsettled:
          type: integer
          format: uint64
        notes:
          type: array
          items:
            type: string
        dryRun:
          type: boolean
      required:
      - queue
      - wasPaused
      - unsettled
      - notes
      - dryRun
    PeekedMessages:
      type: object
      properties:
        messages:
          type: array
          items:
            $ref: "#/components/schemas/Message"
        next:
          type: integer
          format: uint64
        more:
          type: boolean
      required:
      - messages
      - next
      - more
    Permissions:
      type: object
      properties:
        publish:
          type: array
          items:
            type: string
        consume:
          type: array
          items:
            type: string
        admin:
          type: array
          items:
            type: string
      required:
      - publish
      - consume
      - admin
    Placement:
      type: object
      properties:
        replica:
          type: integer
          format: uint64
        number:
          type: integer
          format: uint64
        node:
          type: string
        disk:
          type: string
        owner:
          type: boolean
        learner:
          type: boolean
        lead:
          type: boolean
        made:
          type: boolean
        next:
          type: string
        reason:
          type: string
        lost:
          type: string
      required:
      - node
      - disk
      - owner
    PlacementRequest:
      type: object
      properties:
        repairAfter:
          type: string
      additionalProperties: false
      required:
      - repairAfter
    PlacementSpec:
      type: object
      properties:
        nodes:
          type: array
          items:
            type: string
        preferredLeader:
          type: string
    PlacementSpecInput:
      type: object
      properties:
        nodes:
          type: array
          items:
            type: string
        preferredLeader:
          type: string
      additionalProperties: false
    PlannedMove:
      type: object
      properties:
        queue:
          type: string
        from:
          type: string
        to:
          type: string
        reason:
          type: string
        bytes:
          type: integer
          format: int64
      required:
      - queue
      - from
      - to
      - reason
      - bytes
    Pool:
      type: object
      properties:
        kind:
          type: string
          enum:
          - Queue
          - Connector
          - Client
          - Node
          - Exchange
          - QueueDefaults
          - Quota
          - Issuer
          - Definition
          - Pool
        metadata:
          $ref: "#/components/schemas/Metadata"
        spec:
          $ref: "#/components/schemas/PoolSpec"
        status:
          $ref: "#/components/schemas/PoolState"
        live:
          anyOf:
          - $ref: "#/components/schemas/Live"
          - type: "null"
        changed:
          anyOf:
          - type: boolean
          - type: "null"
        dryRun:
          anyOf:
          - type: boolean
          - type: "null"
        warnings:
          type: array
          items:
            type: string
      required:
      - kind
      - metadata
      - spec
      - status
      - live
    PoolList:
      type: object
      properties:
        kind:
          type: string
        resourceVersion:
          type: integer
          format: uint64
        items:
          type: array
          items:
            $ref: "#/components/schemas/Pool"
        next:
          type: string
      required:
      - kind
      - resourceVersion
      - items
    PoolRequest:
      type: object
      properties:
        kind:
          type: string
          enum:
          - Queue
          - Connector
          - Client
          - Node
          - Exchange
          - QueueDefaults
          - Quota
          - Issuer
          - Definition
          - Pool
          - ""
        metadata:
          $ref: "#/components/schemas/RequestMetadata"
        spec:
          $ref: "#/components/schemas/PoolSpecInput"
        status:
          description: set by the node; ignored in a request
        live:
          description: set by the node; ignored in a request
        activity:
          description: set by the node; ignored in a request
        changed:
          description: set by the node; ignored in a request
        dryRun:
          description: set by the node; ignored in a request
        warnings:
          description: set by the node; ignored in a request
      additionalProperties: false
      required:
      - metadata
    PoolSpec:
      type: object
      properties:
        replicas:
          type: integer
          format: int
        durability:
          type: string
          enum:
          - flushed
          - written
        placement:
          $ref: "#/components/schemas/PlacementSpec"
      required:
      - replicas
      - durability
      - placement
    PoolSpecInput:
      type: object
      properties:
        replicas:
          type: integer
          format: int
        durability:
          type: string
          enum:
          - flushed
          - written
          - ""
        placement:
          $ref: "#/components/schemas/PlacementSpecInput"
      additionalProperties: false
      required:
      - replicas
      - durability
      - placement
    PoolState:
      type: object
      properties:
        observedGeneration:
          type: integer
          format: uint64
        phase:
          type: string
          enum:
          - Pending
          - Ready
          - Degraded
          - Deleting
        destroying:
          type: boolean
        epoch:
          type: integer
          format: uint64
        step:
          type: string
        placement:
          type: array
          items:
            $ref: "#/components/schemas/Placement"
        founders:
          type: array
          items:
            $ref: "#/components/schemas/Founder"
        conditions:
          type: array
          items:
            $ref: "#/components/schemas/Condition"
        setBy:
          type: string
        defaults:
          anyOf:
          - $ref: "#/components/schemas/TakenDefaults"
          - type: "null"
        queues:
          type: integer
          format: int
        leader:
          type: string
      required:
      - observedGeneration
      - phase
      - queues
      - leader
    PooledQueue:
      type: object
      properties:
        uid:
          type: integer
          format: uint64
        live:
          $ref: "#/components/schemas/Live"
      required:
      - uid
      - live
    PositionRequest:
      type: object
      properties:
        cursor:
          type: string
        expected:
          type: string
        lease:
          type: string
      additionalProperties: false
      required:
      - cursor
    Problem:
      type: object
      properties:
        object:
          type: string
        what:
          type: string
        effect:
          type: string
        remedy:
          type: string
      required:
      - object
      - what
      - effect
      - remedy
    Process:
      type: object
      properties:
        uptimeSeconds:
          type: number
        residentBytes:
          type: integer
          format: int
        descriptors:
          type: integer
          format: int
        descriptorLimit:
          type: integer
          format: int
        id:
          type: integer
          format: int
        processors:
          type: integer
          format: int
        goroutines:
          type: integer
          format: int
        runnable:
          type: integer
          format: uint64
        sockets:
          type: integer
          format: int
      required:
      - uptimeSeconds
      - residentBytes
      - descriptors
      - descriptorLimit
    Producer:
      type: object
      properties:
        id:
          type: string
        client:
          type: string
        connected:
          type: boolean
        lastActivity:
          type: string
        idleSeconds:
          type: number
        nextSeq:
          type: integer
          format: uint64
        messages:
          type: integer
          format: uint64
      required:
      - id
      - client
      - connected
      - lastActivity
      - idleSeconds
      - nextSeq
      - messages
    ProducerList:
      type: object
      properties:
        items:
          type: array
          items:
            $ref: "#/components/schemas/Producer"
        next:
          type: string
      required:
      - items
    PublishResult:
      type: object
      properties:
        queue:
          type: string
        seq:
          type: integer
          format: uint64
        offset:
          anyOf:
          - type: integer
            format: uint64
          - type: "null"
        term:
          type: integer
          format: uint64
        outcome:
          type: string
        evidence:
          anyOf:
          - $ref: "#/components/schemas/Evidence"
          - type: "null"
        repeat:
          type: boolean
        code:
          type: string
        detail:
          type: string
        latency_ms:
          type: number
      required:
      - queue
      - seq
      - term
      - outcome
      - evidence
      - code
      - detail
      - latency_ms
    PurgeResponse:
      type: object
      properties:
        queue:
          type: string
        purged:
          type: integer
          format: uint64
        left:
          type: integer
          format: uint64
        dryRun:
          type: boolean
      required:
      - queue
      - purged
      - left
      - dryRun
    Queue:
      type: object
      properties:
        kind:
          type: string
          enum:
          - Queue
          - Connector
          - Client
          - Node
          - Exchange
          - QueueDefaults
          - Quota
          - Issuer
          - Definition
          - Pool
        metadata:
          $ref: "#/components/schemas/Metadata"
        spec:
          $ref: "#/components/schemas/QueueSpec"
        status:
          $ref: "#/components/schemas/QueueStatus"
        live:
          anyOf:
          - $ref: "#/components/schemas/Live"
          - type: "null"
        changed:
          anyOf:
          - type: boolean
          - type: "null"
        dryRun:
          anyOf:
          - type: boolean
          - type: "null"
        warnings:
          type: array
          items:
            type: string
      required:
      - kind
      - metadata
      - spec
      - status
      - live
    QueueDefaults:
      type: object
      properties:
        kind:
          type: string
          enum:
          - Queue
          - Connector
          - Client
          - Node
          - Exchange
          - QueueDefaults
          - Quota
          - Issuer
          - Definition
          - Pool
        metadata:
          $ref: "#/components/schemas/Metadata"
        spec:
          $ref: "#/components/schemas/QueueDefaultsSpec"
        status:
          $ref: "#/components/schemas/ResourceStatus"
        changed:
          anyOf:
          - type: boolean
          - type: "null"
        dryRun:
          anyOf:
          - type: boolean
          - type: "null"
        warnings:
          type: array
          items:
            type: string
      required:
      - kind
      - metadata
      - spec
      - status
    QueueDefaultsList:
      type: object
      properties:
        kind:
          type: string
        resourceVersion:
          type: integer
          format: uint64
        items:
          type: array
          items:
            $ref: "#/components/schemas/QueueDefaults"
        next:
          type: string
      required:
      - kind
      - resourceVersion
      - items
    QueueDefaultsRequest:
      type: object
      properties:
        kind:
          type: string
          enum:
          - Queue
          - Connector
          - Client
          - Node
          - Exchange
          - QueueDefaults
          - Quota
          - Issuer
          - Definition
          - Pool
          - ""
        metadata:
          $ref: "#/components/schemas/RequestMetadata"
        spec:
          $ref: "#/components/schemas/QueueDefaultsSpecInput"
        status:
          description: set by the node; ignored in a request
        live:
          description: set by the node; ignored in a request
        activity:
          description: set by the node; ignored in a request
        changed:
          description: set by the node; ignored in a request
        dryRun:
          description: set by the node; ignored in a request
        warnings:
          description: set by the node; ignored in a request
      additionalProperties: false
      required:
      - metadata
    QueueDefaultsSpec:
      type: object
      properties:
        match:
          type: string
        queue:
          $ref: "#/components/schemas/DefaultValues"
        stream:
          $ref: "#/components/schemas/DefaultValues"
        pools:
          type: array
          items:
            type: string
      required:
      - match
      - queue
    QueueDefaultsSpecInput:
      type: object
      properties:
        match:
          type: string
        queue:
          $ref: "#/components/schemas/DefaultValuesInput"
        stream:
          $ref: "#/components/schemas/DefaultValuesInput"
        pools:
          type: array
          items:
            type: string
      additionalProperties: false
      required:
      - match
      - queue
    QueueLimits:
      type: object
      properties:
        messages:
          type: integer
          format: uint64
        bytes:
          type: integer
          format: uint64
        messageBytes:
          type: integer
          format: uint64
        groupMessages:
          type: integer
          format: uint64
      required:
      - messages
      - bytes
      - messageBytes
    QueueLimitsInput:
      type: object
      properties:
        messages:
          type: integer
          format: uint64
        bytes:
          type: integer
          format: uint64
        messageBytes:
          type: integer
          format: uint64
        groupMessages:
          type: integer
          format: uint64
      additionalProperties: false
    QueueList:
      type: object
      properties:
        kind:
          type: string
        resourceVersion:
          type: integer
          format: uint64
        items:
          type: array
          items:
            $ref: "#/components/schemas/Queue"
        next:
          type: string
      required:
      - kind
      - resourceVersion
      - items
    QueueOverview:
      type: object
      properties:
        queue:
          $ref: "#/components/schemas/Queue"
        group:
          $ref: "#/components/schemas/GroupState"
        replicas:
          type: array
          items:
            $ref: "#/components/schemas/ReplicaRow"
      required:
      - queue
      - group
      - replicas
    QueueRequest:
      type: object
      properties:
        kind:
          type: string
          enum:
          - Queue
          - Connector
          - Client
          - Node
          - Exchange
          - QueueDefaults
          - Quota
          - Issuer
          - Definition
          - Pool
          - ""
        metadata:
          $ref: "#/components/schemas/RequestMetadata"
        spec:
          $ref: "#/components/schemas/QueueSpecInput"
        status:
          description: set by the node; ignored in a request
        live:
          description: set by the node; ignored in a request
        activity:
          description: set by the node; ignored in a request
        changed:
          description: set by the node; ignored in a request
        dryRun:
          description: set by the node; ignored in a request
        warnings:
          description: set by the node; ignored in a request
      additionalProperties: false
      required:
      - spec
    QueueRow:
      type: object
      properties:
        name:
          type: string
        health:
          type: string
          enum:
          - healthy
          - changing
          - degraded
          - unknown
          - unavailable
        leader:
          type: string
        replicas:
          type: integer
          format: int
        load:
          anyOf:
          - $ref: "#/components/schemas/Load"
          - type: "null"
        deadLetterTrouble:
          type: string
        dataLossEvents:
          type: integer
          format: uint64
        stream:
          type: boolean
        pool:
          type: string
        paused:
          type: boolean
        stalledSeconds:
          type: number
        notices:
          anyOf:
          - type: array
            items:
              $ref: "#/components/schemas/Notice"
          - type: "null"
      required:
      - name
      - health
      - leader
      - replicas
      - load
    QueueSpec:
      type: object
      properties:
        replicas:
          type: integer
          format: int
        durability:
          type: string
          enum:
          - flushed
          - written
        limits:
          $ref: "#/components/schemas/QueueLimits"
        placement:
          $ref: "#/components/schemas/PlacementSpec"
        drainDeadline:
          type: string
        delivery:
          $ref: "#/components/schemas/DeliveryPolicy"
        compression:
          type: string
          enum:
          - none
          - s2
          - zstd
        deduplication:
          $ref: "#/components/schemas/Deduplication"
        lifetime:
          $ref: "#/components/schemas/Lifetime"
        virtualHost:
          type: string
        omitDeliveryCount:
          type: boolean
        deleteOnCancel:
          type: boolean
        ignoredArguments:
          type: string
        acceptedArguments:
          type: string
        priorityLevels:
          type: integer
          format: uint64
        history:
          $ref: "#/components/schemas/HistoryLimits"
        stream:
          type: boolean
        restoring:
          type: boolean
        delays:
          type: boolean
        pool:
          type: string
        declaredArguments:
          type: string
        policies:
          type: string
      required:
      - replicas
      - durability
      - limits
      - placement
      - drainDeadline
    QueueSpecInput:
      type: object
      properties:
        replicas:
          type: integer
          format: int
        durability:
          type: string
          enum:
          - flushed
          - written
          - ""
        limits:
          $ref: "#/components/schemas/QueueLimitsInput"
        placement:
          $ref: "#/components/schemas/PlacementSpecInput"
        drainDeadline:
          type: string
        delivery:
          $ref: "#/components/schemas/DeliveryPolicyInput"
        compression:
          type: string
          enum:
          - none
          - s2
          - zstd
          - ""
        deduplication:
          $ref: "#/components/schemas/DeduplicationInput"
        lifetime:
          $ref: "#/components/schemas/LifetimeInput"
        virtualHost:
          type: string
        omitDeliveryCount:
          type: boolean
        deleteOnCancel:
          type: boolean
        ignoredArguments:
          type: string
        acceptedArguments:
          type: string
        priorityLevels:
          type: integer
          format: uint64
        history:
          $ref: "#/components/schemas/HistoryLimitsInput"
        stream:
          type: boolean
        restoring:
          type: boolean
        delays:
          type: boolean
        pool:
          type: string
        declaredArguments:
          type: string
        policies:
          type: string
      additionalProperties: false
    QueueStatus:
      type: object
      properties:
        observedGeneration:
          type: integer
          format: uint64
        phase:
          type: string
          enum:
          - Pending
          - Ready
          - Degraded
          - Deleting
        destroying:
          type: boolean
        epoch:
          type: integer
          format: uint64
        step:
          type: string
        placement:
          type: array
          items:
            $ref: "#/components/schemas/Placement"
        founders:
          type: array
          items:
            $ref: "#/components/schemas/Founder"
        conditions:
          type: array
          items:
            $ref: "#/components/schemas/Condition"
        setBy:
          type: string
        defaults:
          anyOf:
          - $ref: "#/components/schemas/TakenDefaults"
          - type: "null"
        leader:
          type: string
        untakenDefaults:
          anyOf:
          - $ref: "#/components/schemas/TakenDefaults"
          - type: "null"
      required:
      - observedGeneration
      - phase
      - leader
    QuorumListener:
      type: object
      properties:
        name:
          type: string
        host:
          type: string
        port:
          type: integer
          format: uint16
      required:
      - name
      - host
      - port
    QuorumNode:
      type: object
      properties:
        nodeId:
          type: integer
          format: int32
        listeners:
          type: array
          items:
            $ref: "#/components/schemas/QuorumListener"
      required:
      - nodeId
      - listeners
    QuorumRequest:
      type: object
      properties:
        version:
          type: integer
          format: int
        groups:
          type: array
          items:
            type: string
      additionalProperties: false
    QuorumResponse:
      type: object
      properties:
        version:
          type: integer
          format: int
        errorCode:
          type: integer
          format: int16
        errorMessage:
          anyOf:
          - type: string
          - type: "null"
        groups:
          type: array
          items:
            $ref: "#/components/schemas/GroupQuorum"
        nodes:
          type: array
          items:
            $ref: "#/components/schemas/QuorumNode"
      required:
      - version
      - errorCode
      - groups
    Quota:
      type: object
      properties:
        kind:
          type: string
          enum:
          - Queue
          - Connector
          - Client
          - Node
          - Exchange
          - QueueDefaults
          - Quota
          - Issuer
          - Definition
          - Pool
        metadata:
          $ref: "#/components/schemas/Metadata"
        spec:
          $ref: "#/components/schemas/QuotaSpec"
        status:
          $ref: "#/components/schemas/QuotaStatus"
        changed:
          anyOf:
          - type: boolean
          - type: "null"
        dryRun:
          anyOf:
          - type: boolean
          - type: "null"
        warnings:
          type: array
          items:
            type: string
      required:
      - kind
      - metadata
      - spec
      - status
    QuotaAmounts:
      type: object
      properties:
        queues:
          type: integer
          format: uint64
        exchanges:
          type: integer
          format: uint64
        bindings:
          type: integer
          format: uint64
        bytes:
          type: integer
          format: uint64
      required:
      - queues
      - exchanges
      - bindings
      - bytes
    QuotaList:
      type: object
      properties:
        kind:
          type: string
        resourceVersion:
          type: integer
          format: uint64
        items:
          type: array
          items:
            $ref: "#/components/schemas/Quota"
        next:
          type: string
      required:
      - kind
      - resourceVersion
      - items
    QuotaRequest:
      type: object
      properties:
        kind:
          type: string
          enum:
          - Queue
          - Connector
          - Client
          - Node
          - Exchange
          - QueueDefaults
          - Quota
          - Issuer
          - Definition
          - Pool
          - ""
        metadata:
          $ref: "#/components/schemas/RequestMetadata"
        spec:
          $ref: "#/components/schemas/QuotaSpecInput"
        status:
          description: set by the node; ignored in a request
        live:
          description: set by the node; ignored in a request
        activity:
          description: set by the node; ignored in a request
        changed:
          description: set by the node; ignored in a request
        dryRun:
          description: set by the node; ignored in a request
        warnings:
          description: set by the node; ignored in a request
      additionalProperties: false
      required:
      - metadata
    QuotaSpec:
      type: object
      properties:
        match:
          type: string
        queues:
          type: integer
          format: uint64
        exchanges:
          type: integer
          format: uint64
        bindings:
          type: integer
          format: uint64
        bytes:
          type: integer
          format: uint64
      required:
      - match
    QuotaSpecInput:
      type: object
      properties:
        match:
          type: string
        queues:
          type: integer
          format: uint64
        exchanges:
          type: integer
          format: uint64
        bindings:
          type: integer
          format: uint64
        bytes:
          type: integer
          format: uint64
      additionalProperties: false
      required:
      - match
    QuotaStatus:
      type: object
      properties:
        observedGeneration:
          type: integer
          format: uint64
        phase:
          type: string
          enum:
          - Pending
          - Ready
          - Degraded
          - Deleting
        used:
          anyOf:
          - $ref: "#/components/schemas/QuotaAmounts"
          - type: "null"
      required:
      - observedGeneration
      - phase
    Rates:
      type: object
      properties:
        in:
          type: number
        out:
          type: number
      required:
      - in
      - out
    Reader:
      type: object
      properties:
        name:
          type: string
        cursor:
          type: string
        offset:
          type: integer
          format: uint64
        lag:
          type: integer
          format: uint64
        missed:
          type: integer
          format: uint64
        connected:
          type: boolean
        lagSeconds:
          anyOf:
          - type: number
          - type: "null"
        atRisk:
          type: boolean
        holder:
          type: string
      required:
      - name
      - cursor
      - offset
      - lag
      - missed
      - connected
    ReaderDetails:
      type: object
      properties:
        named:
          type: array
          items:
            $ref: "#/components/schemas/Reader"
        unnamed:
          type: array
          items:
            $ref: "#/components/schemas/Reader"
      required:
      - named
      - unnamed
    ReaderLease:
      type: object
      properties:
        held:
          type: boolean
        renewed:
          type: boolean
        cursor:
          type: string
        seconds:
          type: number
      required:
      - held
      - renewed
      - seconds
    ReaderList:
      type: object
      properties:
        items:
          type: array
          items:
            $ref: "#/components/schemas/Reader"
      required:
      - items
    RebalancePlan:
      type: object
      properties:
        dryRun:
          type: boolean
        moves:
          type: array
          items:
            $ref: "#/components/schemas/PlannedMove"
        bytes:
          type: integer
          format: int64
        blocked:
          type: array
          items:
            $ref: "#/components/schemas/BlockedMove"
        unused:
          type: array
          items:
            $ref: "#/components/schemas/UnusedNode"
      required:
      - dryRun
      - moves
      - bytes
      - blocked
    ReceivedMessages:
      type: object
      properties:
        messages:
          type: array
          items:
            $ref: "#/components/schemas/Message"
      required:
      - messages
    RecoverReplica:
      type: object
      properties:
        node:
          type: string
        term:
          type: integer
          format: uint64
        index:
          type: integer
          format: uint64
        messages:
          type: integer
          format: uint64
        nextOffset:
          type: integer
          format: uint64
        why:
          type: string
      required:
      - node
      - term
      - index
      - messages
      - nextOffset
      - why
    RecoverRequest:
      type: object
      properties:
        group:
          type: string
        plan:
          type: string
      additionalProperties: false
      required:
      - group
    RecoverResponse:
      type: object
      properties:
        group:
          type: string
        plan:
          type: string
        replicas:
          type: array
          items:
            $ref: "#/components/schemas/RecoverReplica"
        keep:
          type: string
        empty:
          type: boolean
        loss:
          type: string
        dryRun:
          type: boolean
      required:
      - group
      - plan
      - replicas
      - keep
      - empty
      - loss
      - dryRun
    Recovering:
      type: object
      properties:
        source:
          type: integer
          format: uint64
        waitingFor:
          type: array
          items:
            type: integer
            format: uint64
        sinceMs:
          type: integer
          format: int64
      required:
      - source
      - waitingFor
      - sinceMs
    RedoCounters:
      type: object
      properties:
        rounds:
          type: integer
          format: uint64
        bytes:
          type: integer
          format: int64
        usedBytes:
          type: integer
          format: int64
        age:
          type: number
      required:
      - rounds
      - bytes
      - usedBytes
      - age
    RedriveResponse:
      type: object
      properties:
        queue:
          type: string
        moved:
          type: integer
          format: uint64
        pending:
          type: integer
          format: uint64
        targets:
          type: object
          additionalProperties:
            type: integer
            format: uint64
        skipped:
          type: object
          additionalProperties:
            type: integer
            format: uint64
        done:
          type: boolean
        next:
          type: integer
          format: uint64
        end:
          type: integer
          format: uint64
        dryRun:
          type: boolean
        notes:
          type: array
          items:
            type: string
      required:
      - queue
      - moved
      - pending
      - targets
      - skipped
      - done
      - next
      - end
      - dryRun
    Remembered:
      type: object
      properties:
        changed:
          type: boolean
        dryRun:
          type: boolean
      required:
      - changed
    ReplaceRequest:
      type: object
      properties:
        spec:
          $ref: "#/components/schemas/NodeSpecInput"
      additionalProperties: false
      required:
      - spec
    Replica:
      type: object
      properties:
        replica:
          type: integer
          format: uint64
        node:
          type: integer
          format: uint64
        learner:
          type: boolean
      required:
      - replica
      - node
      - learner
    ReplicaList:
      type: object
      properties:
        metadata:
          $ref: "#/components/schemas/Metadata"
        items:
          type: array
          items:
            $ref: "#/components/schemas/NodeReplica"
      required:
      - metadata
      - items
    ReplicaRow:
      type: object
      properties:
        node:
          type: string
        number:
          type: integer
          format: uint64
        reached:
          type: boolean
        role:
          type: string
        inSync:
          type: boolean
        flushed:
          type: integer
          format: uint64
        applied:
          type: integer
          format: uint64
        trouble:
          type: string
        recovering:
          type: boolean
      required:
      - node
      - number
      - reached
      - role
      - inSync
      - flushed
      - applied
      - trouble
    ReplicaState:
      type: object
      properties:
        replicaId:
          type: integer
          format: int32
        replicaDirectoryId:
          type: string
        logEndOffset:
          type: integer
          format: int64
        lastFetchTimestamp:
          type: integer
          format: int64
        lastCaughtUpTimestamp:
          type: integer
          format: int64
        disk:
          type: string
        lost:
          type: string
      required:
      - replicaId
      - logEndOffset
    Replication:
      type: object
      properties:
        self:
          type: integer
          format: uint64
        leaderReplica:
          type: integer
          format: uint64
        leaderNode:
          type: integer
          format: uint64
        committedMembers:
          type: array
          items:
            $ref: "#/components/schemas/Replica"
        currentMembers:
          type: array
          items:
            $ref: "#/components/schemas/Replica"
        joint:
          type: boolean
        followers:
          type: array
          items:
            $ref: "#/components/schemas/Follower"
        quiesced:
          type: boolean
        waitingForBodies:
          type: integer
          format: int
        installBodiesLeft:
          type: integer
          format: uint64
        recovering:
          anyOf:
          - $ref: "#/components/schemas/Recovering"
          - type: "null"
      required:
      - self
      - leaderReplica
      - leaderNode
      - committedMembers
      - currentMembers
      - joint
      - followers
      - quiesced
      - waitingForBodies
    RequestMetadata:
      type: object
      properties:
        name:
          type: string
        resourceVersion:
          type: integer
          format: uint64
        uid:
          description: set by the node; ignored in a request
        generation:
          description: set by the node; ignored in a request
        creationTimestamp:
          description: set by the node; ignored in a request
        deletionTimestamp:
          description: set by the node; ignored in a request
        drainUntil:
          description: set by the node; ignored in a request
      additionalProperties: false
    ResourceStatus:
      type: object
      properties:
        observedGeneration:
          type: integer
          format: uint64
        phase:
          type: string
          enum:
          - Pending
          - Ready
          - Degraded
          - Deleting
        destroying:
          type: boolean
        epoch:
          type: integer
          format: uint64
        step:
          type: string
        placement:
          type: array
          items:
            $ref: "#/components/schemas/Placement"
        founders:
          type: array
          items:
            $ref: "#/components/schemas/Founder"
        conditions:
          type: array
          items:
            $ref: "#/components/schemas/Condition"
        setBy:
          type: string
        defaults:
          anyOf:
          - $ref: "#/components/schemas/TakenDefaults"
          - type: "null"
      required:
      - observedGeneration
      - phase
    Restore:
      type: object
      properties:
        restoring:
          type: boolean
        amqpSince:
          type: integer
          format: uint32
      required:
      - restoring
    Review:
      type: object
      properties:
        harms:
          type: array
          items:
            $ref: "#/components/schemas/Harm"
      required:
      - harms
    Reviews:
      type: object
      properties:
        items:
          type: array
          items:
            $ref: "#/components/schemas/Review"
      required:
      - items
    Revocation:
      type: object
      properties:
        name:
          type: string
        secret:
          type: string
      required:
      - name
      - secret
    RevocationInput:
      type: object
      properties:
        name:
          type: string
        secret:
          type: string
      additionalProperties: false
      required:
      - name
      - secret
    Revocations:
      type: object
      properties:
        items:
          type: array
          items:
            $ref: "#/components/schemas/Revocation"
      required:
      - items
    RevocationsInput:
      type: object
      properties:
        items:
          type: array
          items:
            $ref: "#/components/schemas/RevocationInput"
      additionalProperties: false
      required:
      - items
    Revoked:
      type: object
      properties:
        kind:
          type: string
          enum:
          - Queue
          - Connector
          - Client
          - Node
          - Exchange
          - QueueDefaults
          - Quota
          - Issuer
          - Definition
          - Pool
        metadata:
          $ref: "#/components/schemas/Metadata"
        changed:
          type: boolean
        dryRun:
          anyOf:
          - type: boolean
          - type: "null"
        warnings:
          type: array
          items:
            type: string
      required:
      - kind
      - metadata
      - changed
    RouteGap:
      type: object
      properties:
        queue:
          type: string
        exchange:
          type: string
        until:
          type: integer
          format: int64
      required:
      - queue
      - exchange
      - until
    RouteResponse:
      type: object
      properties:
        exchange:
          type: string
        key:
          type: string
        queues:
          type: array
          items:
            type: string
        routable:
          type: boolean
        tooManyTargets:
          type: boolean
      required:
      - exchange
      - key
      - queues
      - routable
      - tooManyTargets
    ScrubCounters:
      type: object
      properties:
        bytes:
          type: integer
          format: uint64
        passes:
          type: integer
          format: uint64
        passAge:
          type: number
        found:
          type: integer
          format: uint64
        mended:
          type: integer
          format: uint64
        open:
          type: integer
          format: int
      required:
      - bytes
      - passes
      - passAge
      - found
      - mended
      - open
    SearchResult:
      type: object
      properties:
        offsets:
          type: array
          items:
            type: integer
            format: uint64
        places:
          type: array
          items:
            type: array
            items:
              type: integer
              format: int64
        arrivals:
          type: integer
          format: uint64
        uid:
          type: integer
          format: uint64
        term:
          type: integer
          format: uint64
        searched:
          type: integer
          format: uint64
        partial:
          type: integer
          format: uint64
        unreadable:
          type: integer
          format: uint64
        done:
          type: boolean
        next:
          type: integer
          format: uint64
        end:
          type: integer
          format: uint64
      required:
      - offsets
      - uid
      - term
      - searched
      - partial
      - unreadable
      - done
      - next
      - end
    Selection:
      type: object
      properties:
        offsets:
          type: array
          items:
            type: integer
            format: uint64
        uid:
          type: integer
          format: uint64
        term:
          type: integer
          format: uint64
        skipGone:
          type: boolean
        skipHeld:
          type: boolean
        allowDrops:
          type: boolean
        earlierCount:
          type: integer
          format: uint32
        earlierBytes:
          type: integer
          format: uint64
      additionalProperties: false
      required:
      - offsets
    SelectionResponse:
      type: object
      properties:
        queue:
          type: string
        to:
          type: string
        count:
          type: integer
          format: uint64
        pending:
          type: integer
          format: uint64
        gone:
          type: integer
          format: uint64
        held:
          type: integer
          format: uint64
        dryRun:
          type: boolean
        bytes:
          type: integer
          format: uint64
        notes:
          type: array
          items:
            type: string
      required:
      - queue
      - count
      - gone
      - held
      - dryRun
    SettleRequest:
      type: object
      properties:
        settlements:
          type: array
          items:
            $ref: "#/components/schemas/Settlement"
      additionalProperties: false
      required:
      - settlements
    SettleResult:
      type: object
      properties:
        offset:
          type: integer
          format: uint64
        outcome:
          type: string
        code:
          type: string
        detail:
          type: string
      required:
      - offset
      - outcome
      - code
      - detail
    SettleResults:
      type: object
      properties:
        results:
          type: array
          items:
            $ref: "#/components/schemas/SettleResult"
      required:
      - results
    Settlement:
      type: object
      properties:
        receipt:
          type: string
        verb:
          type: string
        delay:
          type: string
        ackTimeout:
          type: string
        error:
          type: string
      additionalProperties: false
      required:
      - receipt
      - verb
    Start:
      type: object
      properties:
        id:
          type: string
        incarnation:
          type: integer
          format: uint64
        afterCrash:
          type: boolean
        cache:
          type: string
      required:
      - id
      - incarnation
      - afterCrash
      - cache
    Status:
      type: object
      properties:
        node:
          type: string
        version:
          $ref: "#/components/schemas/Version"
        resourceVersion:
          type: integer
          format: uint64
        alive:
          type: array
          items:
            $ref: "#/components/schemas/Problem"
        ready:
          type: array
          items:
            $ref: "#/components/schemas/Problem"
        queueProblems:
          type: array
          items:
            $ref: "#/components/schemas/Problem"
        queues:
          $ref: "#/components/schemas/Sums"
        connectors:
          $ref: "#/components/schemas/Sums"
        counters:
          $ref: "#/components/schemas/Counters"
        messages:
          type: boolean
      required:
      - node
      - version
      - resourceVersion
      - alive
      - ready
      - queueProblems
      - queues
      - connectors
      - counters
      - messages
    StoredPosition:
      type: object
      properties:
        name:
          type: string
        cursor:
          type: string
      required:
      - name
      - cursor
    Subscription:
      type: object
      properties:
        id:
          type: string
        client:
          type: string
        attached:
          type: boolean
        active:
          type: boolean
        lastActivity:
          type: string
        idleSeconds:
          type: number
        unsettled:
          type: integer
          format: uint64
      required:
      - id
      - client
      - attached
      - active
      - lastActivity
      - idleSeconds
      - unsettled
    SubscriptionList:
      type: object
      properties:
        items:
          type: array
          items:
            $ref: "#/components/schemas/Subscription"
        next:
          type: string
      required:
      - items
    Sums:
      type: object
      properties:
        count:
          type: integer
          format: int
        phases:
          type: object
          additionalProperties:
            type: integer
            format: int
        served:
          type: integer
          format: int
        troubled:
          type: integer
          format: int
        ready:
          type: integer
          format: uint64
        unsettled:
          type: integer
          format: uint64
        bytes:
          type: integer
          format: uint64
        diskBytes:
          type: integer
          format: uint64
        subscriptions:
          type: integer
          format: int
        consumers:
          type: integer
          format: int
        producers:
          type: integer
          format: int
        delayed:
          type: integer
          format: uint64
        dead:
          type: integer
          format: uint64
        paused:
          type: integer
          format: int
        deadLetterTroubled:
          type: integer
          format: int
        oldestAgeSeconds:
          type: number
      required:
      - count
      - phases
      - served
      - troubled
      - ready
      - unsettled
      - bytes
      - diskBytes
      - subscriptions
      - consumers
      - producers
    Tail:
      type: object
      properties:
        term:
          type: integer
          format: uint64
        messages:
          type: integer
          format: uint64
        nextOffset:
          type: integer
          format: uint64
      required:
      - term
      - messages
      - nextOffset
    TakenDefaults:
      type: object
      properties:
        from:
          type: string
        fields:
          type: array
          items:
            type: string
        kept:
          type: array
          items:
            type: string
        leftOut:
          type: array
          items:
            $ref: "#/components/schemas/LeftOutDefault"
        wantedReplicas:
          type: integer
          format: int
    TermStart:
      type: object
      properties:
        term:
          type: integer
          format: uint64
        offset:
          type: integer
          format: uint64
      required:
      - term
      - offset
    Token:
      type: object
      properties:
        name:
          type: string
        hash:
          type: string
        expires:
          type: string
      required:
      - name
      - hash
    TokenInput:
      type: object
      properties:
        name:
          type: string
        hash:
          type: string
        expires:
          type: string
      additionalProperties: false
      required:
      - name
      - hash
    TransferRequest:
      type: object
      properties:
        group:
          type: string
        to:
          type: string
      additionalProperties: false
      required:
      - group
      - to
    TransferResponse:
      type: object
      properties:
        group:
          type: string
        from:
          type: string
        to:
          type: string
        begun:
          type: boolean
        dryRun:
          type: boolean
      required:
      - group
      - from
      - to
      - begun
      - dryRun
    TrustedKey:
      type: object
      properties:
        fingerprint:
          type: string
        role:
          type: string
      required:
      - fingerprint
      - role
    Tunnel:
      type: object
      properties:
        node:
          type: integer
          format: uint64
        via:
          type: integer
          format: uint64
      required:
      - node
      - via
    UnusedNode:
      type: object
      properties:
        node:
          type: string
        why:
          type: string
      required:
      - node
      - why
    Usage:
      type: object
      properties:
        cpu:
          $ref: "#/components/schemas/CPUUsage"
        shardSeconds:
          type: array
          items:
            type: number
        flushRounds:
          type: integer
          format: uint64
        flushSeconds:
          type: number
        commits:
          type: integer
          format: uint64
        commitSeconds:
          type: number
        rateLimitSeconds:
          type: number
        peerRoundTrip:
          type: number
        clientRoundTrip:
          type: number
        slow:
          type: string
        diskFreeBytes:
          type: integer
          format: int64
      required:
      - cpu
      - shardSeconds
      - flushRounds
      - flushSeconds
      - commits
      - commitSeconds
      - rateLimitSeconds
      - peerRoundTrip
      - clientRoundTrip
      - diskFreeBytes
    UsageList:
      type: object
      properties:
        nodes:
          type: array
          items:
            $ref: "#/components/schemas/NodeUsage"
      required:
      - nodes
    Verdict:
      type: object
      properties:
        check:
          type: string
        ok:
          type: boolean
        findings:
          type: array
          items:
            $ref: "#/components/schemas/Finding"
        pauses:
          type: array
          items:
            type: string
      required:
      - check
      - ok
      - findings
      - pauses
    Version:
      type: object
      properties:
        version:
          type: string
        commit:
          type: string
        go:
          type: string
        store_format:
          type: integer
          format: int
      required:
      - version
      - commit
      - go
      - store_format
    VersionHold:
      type: object
      properties:
        node:
          type: string
        why:
          type: string
      required:
      - node
      - why
    acknowledgedLosses:
      type: object
      properties:
        queue:
          type: string
        events:
          type: array
          items:
            $ref: "#/components/schemas/LossEvent"
        remaining:
          type: integer
          format: uint64
        dryRun:
          type: boolean
      required:
      - queue
      - events
      - remaining
      - dryRun
  securitySchemes:
    key:
      type: mutualTLS
      description: The client's key, on the api port. It needs the x-permission of the operation.
    token:
      type: http
      scheme: bearer
      description: A client's token, on the api port, in place of its key.
