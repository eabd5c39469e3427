/** Bytes are sent as they are, a string as UTF-8, and anything else as JSON. */
export type Body = Uint8Array | ArrayBuffer | string | number | boolean | null | object;

export interface ClientOptions {
  token?: string;
  /** Returns a token, in place of `token`. The client calls it again before a JWT ends, and after a denial. */
  getToken?: () => string | Promise<string>;
  /** The path of the certificates to trust. The default is the folder's `ca.pem`, or Node's roots. */
  caFile?: string;
  /** The URL of a forward proxy, such as `http://USER:PASSWORD@HOST:PORT`. */
  proxy?: string;
  /** Gets failed attempts of handlers, outages and lost leases. The default is `console`. */
  logger?: Logger;
}

export interface Logger {
  warn(message: string): void;
  error(message: string, error: unknown): void;
}

export interface MessageOptions {
  headers?: Record<string, string | Uint8Array> | Iterable<[string, string | Uint8Array]>;
  /** The queue stores a repeat of this idempotency key only once. The default is a random key. */
  key?: string;
  delayMs?: number;
  ttlMs?: number;
  /** From 0, the default, to 255. A queue delivers its ready messages of the highest priority first. */
  priority?: number;
  /** Names the message group. A queue needs delivery.groupConcurrency for it. */
  group?: string;
}

export interface Message extends MessageOptions {
  body: Body;
}

export interface ExchangeMessage extends Message {
  /** Selects the queues. It has at most 255 bytes, and is empty by default. */
  routingKey?: string;
}

export interface ExchangeOptions extends PublishOptions {
  /** A message that reaches no queue succeeds, without copies. By default it is `Refused`. */
  allowUnroutable?: boolean;
}

export interface PublishOptions {
  /** The evidence to wait for, such as `replicated:2:flushed`. The default is the queue's durability. */
  want?: string;
  /** How long after the commit to wait for the replicas in `want`. The default is 5,000. */
  withinMs?: number;
  /** How long to go on trying while no message is confirmed. The default is 30,000. */
  timeoutMs?: number;
}

/** What a message has reached. `toString` gives the form that `want` takes. */
export interface Evidence {
  /** It is "none" for a message that has no queue. */
  level: "accepted" | "stored" | "replicated" | "none";
  replicas: number;
  flushed: boolean;
  toString(): string;
}

/** The result of a message to an exchange in one queue. */
export interface Copy {
  queue: string;
  outcome: "ok" | "below_request" | "refused" | "indeterminate";
  offset: number | undefined;
  evidence: Evidence | undefined;
  repeat: boolean;
  code: string;
  detail: string;
}

/** A message that has the requested evidence. */
export interface Published {
  /** It is undefined for a message that is only accepted, and for one to an exchange. */
  offset: number | undefined;
  /** Of a message to an exchange: the minimum over its copies. */
  evidence: Evidence;
  /** It is undefined if the cluster does not support idempotency keys. */
  key: string | undefined;
  /** An earlier attempt or call has stored the message. */
  repeat: boolean;
  /** Of a message to an exchange: the result in each queue. */
  copies: Copy[];
}

/** A message that a worker gives to its handler. */
export interface Job {
  body: Uint8Array;
  headers: Record<string, string>;
  /** The headers whose values are not UTF-8. */
  binaryHeaders: Record<string, Uint8Array>;
  offset: number;
  /** Counts from 1. */
  attempt: number;
  /** A handler may have seen the message before. Every job of a worker has it. */
  readonly redelivered?: boolean;
  priority: number;
  /** The name of the message group, or an empty string. */
  group: string;
  /** The exchange that the message was published to, or an empty string. */
  exchange: string;
  routingKey: string;
  /** Is aborted when the lease has ended after `extendLimitMs`. Every job of a worker has it. */
  readonly signal?: AbortSignal;
  /** Throws if the body is not UTF-8. */
  text(): string;
  json(): unknown;
}

export interface WorkOptions {
  /** How many handlers run at a time. The default is 1. */
  concurrency?: number;
  /** A receive asks for at least this many messages, up to 256. The default is 1. */
  batch?: number;
  /** The length of a lease, which the worker extends. The default is the queue's ack timeout, or 30,000. */
  ackTimeoutMs?: number;
  /** How long the lease of a running job is extended. The default, 0, is no limit. If it is negative, none is. */
  extendLimitMs?: number;
  /** Stops the worker. Without it, SIGINT and SIGTERM do. */
  signal?: AbortSignal;
}

export interface ReadOptions {
  /** `"first"`, which is the default, `"last"`, `"next"`, an age such as `"2h"`, a cursor, an offset or a time. */
  from?: string | number | Date;
  /** Waits for new messages. Otherwise the reader ends with the last message that the queue has at its start. */
  follow?: boolean;
  /** A position that is stored under this name replaces `from`, unless `reset` is set. */
  name?: string;
  reset?: boolean;
  /** Ends the iteration. */
  signal?: AbortSignal;
  /** How long a request tries other nodes. The default is 30,000. A reader that follows waits through any outage. */
  timeoutMs?: number;
}

/** A message of a history. */
export interface HistoryRecord extends Omit<Job, "attempt" | "redelivered" | "signal"> {
  /** Of its publish. */
  time: Date;
  /** The place after this message. */
  cursor: string;
}

/** Each record goes to one of the loops over a reader, which stays usable after an error. It needs no closing. */
export interface Reader extends AsyncIterable<HistoryRecord> {
  /** The place after the last record or gap. */
  readonly cursor: string;
  /** The start is a time, and some messages since then are cut. */
  readonly truncated: boolean;
  /** Stores a cursor, by default the present one. It rejects with `Refused` if somebody else has moved the position. */
  store(cursor?: string): Promise<void>;
  /** Ends the reader, and gives up its name at once. It stores nothing. */
  close(): Promise<void>;
}

/** A client of one cluster. Its first call connects, and idle connections do not keep the process running. */
export class Client {
  /** `target` is a context folder, a URL, or a list of URLs. A client of a folder also learns of new nodes. */
  constructor(target: string | readonly string[], options?: ClientOptions);

  /**
   * Resolves once the message has the requested evidence. It tries other nodes until the timeout, and stores the
   * message at most once. It rejects with `Refused`, `BelowRequest` or `Indeterminate` for any other outcome.
   */
  publish(queue: string, body: Body, options?: MessageOptions & PublishOptions): Promise<Published>;

  /** Publishes any number of messages in few requests. It rejects with `BatchError` unless all have the evidence. */
  publishBatch(queue: string, messages: Iterable<Message>, options?: PublishOptions): Promise<Published[]>;

  /**
   * Is like `publish`, and resolves once every queue that `routingKey` reaches has the message. A retry adds only the
   * missing copies. It rejects with `PartlyStored` if some queues have the message, and the others have refused it.
   */
  publishToExchange(
    exchange: string,
    body: Body,
    options?: Omit<ExchangeMessage, "body"> & ExchangeOptions,
  ): Promise<Published>;

  /** Is like `publishBatch`, for an exchange. */
  publishBatchToExchange(
    exchange: string,
    messages: Iterable<ExchangeMessage>,
    options?: ExchangeOptions,
  ): Promise<Published[]>;

  /**
   * Calls `handler` for each message, and accepts the message when the handler's promise resolves. An exception is a
   * failed attempt; see also `Reject` and `RetryAfter`. A handler that blocks the event loop may lose its lease.
   * Messages that find no free handler within the ack timeout return to the queue.
   *
   * A stopped worker withdraws the messages that it has not begun, waits for the running handlers, and resolves. It
   * rejects with `Refused` at an error that no retry cures.
   */
  work(queue: string, handler: (job: Job) => unknown, options?: WorkOptions): Promise<void>;

  /** Resolves once the reader's start is fixed. It removes nothing, and throws `Gap` where it misses messages. */
  read(queue: string, options?: ReadOptions): Promise<Reader>;

  /** Closes the connections. Call it after all other calls have ended. */
  close(): Promise<void>;
}

export interface ErrorDetails {
  code?: string;
  key?: string;
  copies?: Copy[];
}

/** The base of the client's errors. */
export class WeidaError extends Error {
  constructor(message: string, details?: ErrorDetails);
  /** The broker's error code, such as `E1011`, or an empty string. */
  code: string;
  /** The idempotency key with which a later publish is safe. It is undefined if the cluster does not support keys. */
  key: string | undefined;
  /** What is known about each queue of a message to an exchange. */
  copies: Copy[];
}

/** The call has stored nothing. */
export class Refused extends WeidaError {
  name: "Refused";
}

/** The message may or may not be stored. */
export class Indeterminate extends WeidaError {
  name: "Indeterminate";
}

/** Some queues of an exchange have the message, and the others have refused it. */
export class PartlyStored extends WeidaError {
  name: "PartlyStored";
}

/** The message is stored, with weaker evidence than requested. */
export class BelowRequest extends WeidaError {
  constructor(message: string, details: ErrorDetails & { offset?: number; evidence: Evidence });
  offset: number | undefined;
  evidence: Evidence;
}

/** At least one message of a batch has failed. */
export class BatchError extends WeidaError {
  constructor(results: (Published | WeidaError)[]);
  /** The result or the error of each message, in order. */
  results: (Published | WeidaError)[];
}

/** A reader misses some messages, or has got some that the queue has lost. Iterating again goes on at `cursor`. */
export class Gap extends WeidaError {
  constructor(gap: Pick<Gap, "reason" | "from" | "end" | "cursor">);
  reason: "cut" | "lost" | "replaced";
  from: number;
  /** The first offset after the gap. */
  end: number;
  cursor: string;
}

/** A handler throws `Reject` to move its message to the dead-letter queue. Without one, the message is removed. */
export class Reject extends Error {}

/** A handler throws `RetryAfter` to fail the attempt, and to choose the delay before the next one. */
export class RetryAfter extends Error {
  constructor(delayMs: number);
  delayMs: number;
}
