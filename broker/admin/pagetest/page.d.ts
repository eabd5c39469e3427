// The types that the page's JSDoc comments share. Most describe what the page reads of docs/reference/openapi.yaml.

/** What el and render take as a child. */
type Child = Node | string | number | bigint | boolean | null | undefined | Child[];

type Permission = "publish" | "consume" | "admin";
type Patterns = Partial<Record<Permission, string[]>>;

interface Caller {
  name: string; role: string; permissions: Patterns; exchanges?: Patterns; messages: boolean; seesStatus?: boolean;
}
interface Version { version: string; commit?: string; go?: string }
interface NodeStatus { node: string; version: Version; messages: boolean }
interface MemberList { members: unknown[]; features?: string[] }
interface List<T> { items: T[]; next?: string }
interface Harm { kind: string; text: string }
interface ErrorBody {
  harms?: Harm[];
  code?: string; message?: string; detail?: string; field?: string; now?: unknown; outcome?: string; gap?: Gap;
}

interface Resource<Spec> {
  kind: string;
  metadata: { name: string; uid: number; resourceVersion: number; deletionTimestamp?: number; drainUntil?: number };
  spec: Spec;
  status: { phase: string; conditions?: { reason: string; message: string }[]; defaults?: TakenDefaults };
  changed?: boolean;
  warnings?: string[];
}

interface QueueSpec {
  replicas: number;
  durability: string;
  pool?: string;
  compression?: string;
  drainDeadline?: string;
  limits?: Partial<Record<"messages" | "bytes" | "messageBytes" | "groupMessages", number | bigint>>;
  delivery?: DeliveryPolicy;
  deduplication?: { keys?: number; window?: string };
  lifetime?: Lifetime; virtualHost?: string; omitDeliveryCount?: boolean; ignoredArguments?: string;
  deleteOnCancel?: boolean;
  acceptedArguments?: string; declaredArguments?: string; policies?: string; priorityLevels?: number;
  history?: { age?: string; bytes?: number | bigint }; stream?: boolean; delays?: boolean;
}
interface Lifetime { autoDelete?: boolean; expires?: string; exclusive?: { node: string; connection: number } }
interface DeliveryPolicy {
  maxAttempts?: number; backoff?: string | { initial: string; max?: string }; ackTimeout?: string; ttl?: string;
  deadLetterQueue?: string; singleActiveConsumer?: boolean; maxLength?: number; maxLengthBytes?: number;
  maxLengthZero?: boolean; maxLengthBytesZero?: boolean; ttlZero?: boolean; rejectPublish?: boolean;
  rejectPublishDlx?: boolean;
  deadLetterExchange?: string; deadLetterRoutingKey?: string; deadLetterEmptyKey?: boolean; groupConcurrency?: number;
}
interface LiveCounts {
  in: number; ready: number; unsettled: number; accepted: number; rejected: number; purged: number; released: number;
  delayed?: number; dead?: number; deadLettered?: number; redriven?: number; expired?: number; exhausted?: number;
  timedOut?: number; dropped?: number; keys?: number; repeats?: number;
}
interface Live extends LiveCounts {
  bytes: number; diskBytes: number; subscriptions: number; consumers: number; producers: number;
  oldestAgeSeconds?: number; deadLetterTrouble?: string; dataLoss?: DataLoss; keyWindowSeconds?: number;
  messageGroups?: number; history?: QueueHistory; stalledSeconds?: number; pause?: Pause; notices?: Notice[];
}
interface Notice { state: string; reason: string; message: string }
interface Pause { seconds: number; leftSeconds?: number }
interface CloseResponse {
  name: string; description: string; returned: number; temporaryQueues: string[]; unreachedQueues?: string[];
}
interface SearchResult {
  offsets: number[]; uid: number; term: number; searched: number; partial: number; unreadable: number;
  done: boolean; next: number; end: number; places?: number[][]; arrivals?: number;
}
interface MessageSelection { offsets: number[]; uid?: number; term?: number; skipGone?: boolean; skipHeld?: boolean }
interface SelectionResponse {
  count: number; held: number; gone: number; pending?: number; bytes?: number; notes?: string[];
}
interface QueueDefaultsSpec { match: string; queue: Partial<QueueSpec>; stream?: Partial<QueueSpec>; pools?: string[] }
type QueueDefaults = Resource<QueueDefaultsSpec>;
type QuotaAmounts = Record<"queues" | "exchanges" | "bindings" | "bytes", number | bigint>;
type QuotaSpec = { match: string } & Partial<QuotaAmounts>;
type Quota = Resource<QuotaSpec> & { status: { used?: QuotaAmounts } };
interface IssuerRule { claims: Record<string, string>; client: string }
interface IssuerSpec {
  url: string; audience: string; ca?: string; login?: { clientId: string; scopes?: string[] }; rules: IssuerRule[];
  keysUrl?: string; keys?: string;
}
type Issuer = Resource<IssuerSpec>;
interface LoginProvider {
  name: string; url: string; audience: string; clientId: string; scopes: string[];
  parameters?: Record<string, string>; relay?: string;
  endpoints: { authorization?: string; token?: string; logout?: string; revocation?: string };
}
interface TakenDefaults { from?: string; fields?: string[]; leftOut?: { field: string; why: string }[] }
interface OutdatedQueue {
  name: string; resourceVersion: number; spec: QueueSpec; updated: QueueSpec; defaults?: TakenDefaults;
}
interface QueueHistory {
  first: number; end: number; messages: number; bytes: number; oldestAgeSeconds: number; connected: number;
  named: number; maxLag: number; totalLag: number; missed: number; slowestLag?: number; slowestLagSeconds?: number;
  held?: number; atRisk?: number;
}
interface Reader {
  name: string; offset: number; lag: number; missed: number; connected: boolean; lagSeconds?: number; atRisk?: boolean;
  holder?: string;
}
interface Gap { reason: string; from: number; end: number; cursor: string }
interface DataLoss { count: number; acknowledged?: number; events: { fromOffset: number; term: number }[] }
interface Queue extends Resource<QueueSpec> { live: Live | null }
type Pool = Resource<{ replicas: number; durability: string }> &
  { status: { queues: number; leader: string }; live: Live & { trouble?: string } | null };
interface GroupState {
  health: string; why: string; remedy: string; leader: string; term: number; committed: number; changing: boolean;
  currentVoters: number[]; committedVoters: number[];
}
interface ReplicaRow {
  node: string; number: number; reached: boolean; role: string; inSync: boolean; flushed: number; applied: number;
  trouble: string; recovering?: boolean;
}
interface QueueOverview { queue: Queue; group: GroupState; replicas: ReplicaRow[] }
/** A subscription or a producer id. */
interface QueueUser {
  id: string; client: string; lastActivity?: string; idleSeconds: number;
  attached?: boolean; active?: boolean; unsettled?: number; connected?: boolean; nextSeq?: number; messages?: number;
}
interface Holder {
  subscription: string; client: string; from: string; state: string; messages: number; offset: number;
  heldSeconds: number; connection?: string; tag?: string;
}
interface Backlog { reasons: string[]; holders: Holder[]; otherHolders: number }
interface MessageGroup {
  name: string; waiting: number; unsettled: number; oldestAgeSeconds: number; delaySeconds?: number; lastError?: string;
  holder?: Holder; attempts?: number;
}
interface MessageGroupList { items: MessageGroup[]; total: number }
interface RedriveResponse {
  notes?: string[];
  moved: number; pending: number; done: boolean; next: number; end: number;
  targets: Record<string, number> | null; skipped: Record<string, number> | null;
}

interface Message {
  offset: number; attempt: number; size: number; truncated: boolean; body?: string; bodyBase64?: string;
  bodyError?: string; headers: Record<string, string>; headersBase64?: Record<string, string>;
  delaySeconds?: number; ttlSeconds?: number; dead?: string; ageSeconds?: number; lastError?: string; time?: string;
  holder?: { heldSeconds: number; subscription?: string; client?: string; from?: string };
}
/** The answer to a peek, which has next, or to a read, which has cursor. */
interface MessagePage { messages: Message[]; more: boolean; next?: number; cursor?: string; truncated?: boolean }
interface Evidence { level: string; flushed: boolean; n?: number }
interface PublishResult {
  outcome: string; evidence: Evidence; offset?: number; repeat?: boolean; detail: string; latency_ms: number;
  /** Only the result of an exchange has them. */
  copies?: { queue: string; outcome: string; detail: string }[];
}

interface ExchangeSpec {
  type: string; autoDelete?: boolean; internal?: boolean; alternateExchange?: string; ignoredArguments?: string;
  delayed?: boolean; hashHeader?: string; hashProperty?: string;
}
interface Exchange extends Resource<ExchangeSpec> {
  status: { phase: string; bindings: number; alternateStopped?: string };
  live?: { in: number; delayed?: number; dead?: number; deadLetterTrouble?: string };
}
interface Binding {
  source: string; queue?: string; exchange?: string; key: string; createdBy?: string[]; routes: boolean; why?: string;
  headers?: Record<string, string>; match?: string; types?: Record<string, string>; exact?: boolean;
}
interface Route { key: string; queues: string[]; routable: boolean; tooManyTargets: boolean }

interface ClientLimits { connections?: number; consumers?: number; messagesPerSecond?: number; bytesPerSecond?: number }
interface ClientUse extends Required<ClientLimits> {
  client: string; node: string; limits: ClientLimits; slowedSeconds: number;
  refusedConnections: number; refusedConsumers: number; refusedPublishes: number;
}
interface ClientSpec extends Patterns {
  limits?: ClientLimits;
  role: string; fingerprint: string; exchanges?: Patterns; seesStatus?: boolean;
  tokens?: { name: string; hash: string; expires?: string }[]; passwords?: { hash: string }[];
}
type Client = Resource<ClientSpec>;

interface ConnectorSpec {
  protocol: string; direction: string; address: string; evidence: string; loss: string;
  queue?: string; exchange?: string; routingKey?: string; policy?: Record<string, string>;
}
interface Connector extends Resource<ConnectorSpec> {
  activity?: {
    node: string; phase: string; reason: string; message: string; evidence: string; basis: string;
    messages: number; bytes: number; rejected: number; duplicates: number;
  };
}

interface Histogram { bounds: number[]; counts: number[]; count: number }
interface LatencyList { nodes: { node: string; why: string; levels: Record<string, Histogram> }[] }
interface Rates { in: number; out: number }
interface Load {
  depth: number; unsettled: number; consumers: number; oldestAgeSeconds: number; rates: Rates | null; bytes?: number;
}
interface Problem { object: string; state: string; why: string; remedy: string }
interface QueueRow {
  name: string; health: string; leader: string; replicas: number; load: Load | null;
  deadLetterTrouble?: string; dataLossEvents?: number; stream?: boolean; stalledSeconds?: number; paused?: boolean;
  notices?: Notice[];
}
interface Member {
  metadata: { name: string; uid: number };
  spec: { address: string; fingerprint: string };
  status: { state: string; voter: boolean; zone?: string };
  live: {
    reached: boolean; replicas: number; leads: number;
    disk: { state: string; totalBytes: number; freeBytes: number; reserveBytes: number } | null;
    build?: Version; memory?: { budget: number; incoming: MemoryPool; outgoing: MemoryPool };
    process?: { uptimeSeconds: number; residentBytes: number; descriptors: number; descriptorLimit: number };
  };
}
interface MemoryPool { limit: number; used: number; waiting: number; full: boolean }
interface ActivityPoint {
  at: number; ageSeconds: number; depth: number; unsettled: number; rates: Rates; latency?: Record<string, Histogram>;
}
interface RecordedActivity { points: ActivityPoint[]; incomplete: string[] }
interface Counters {
  connections: number; indeterminate: number; delivered: number; settled: number; flushRounds: number;
  flushSeconds: Histogram; published: Record<string, number> | null; refusals: Record<string, number> | null;
}
interface Overview {
  ageSeconds: number; refreshSeconds: number; healthy: boolean; counts: Record<string, number>;
  problems: Problem[]; problemCount: number; nodes: Member[]; counters: Counters;
  uncounted?: number;
  queueCount: number; totals: Load; matched: number; offset: number; queues: QueueRow[]; virtualHosts?: string[];
}

interface AMQPList<T> extends List<T> { nodes: { node: string; listen: string; why: string }[] }
interface AMQPConnection {
  node: string; id: number; client: string; from: string; name: string; product: string; virtualHost: string;
  token: string; heartbeat: number; tls: boolean; ageSeconds: number; channels: number; consumers: number; unacked: number;
}
interface AMQPConsumer {
  node: string; connection: number; client: string; channel: number; tag: string; queue: string; prefetch: number;
  unacked: number; noAck: boolean; from?: string;
}
