/** Supervises the egress process and holds each notification until that process has written it to disk. */

import { lchownSync, mkdirSync } from 'node:fs';
import {
  type ChildExit,
  type ChildSpec,
  type ChildUser,
  type RestartPolicy,
  SupervisedChild,
} from '../../../../hsm-adapters/processes/child-process.ts';
import type { FrameChannel } from '../../../../hsm-adapters/processes/frame-channel.ts';
import { egressFlags, entryUrl } from '../../../../hsm-adapters/processes/isolation.ts';
import { messageOf } from '../../../base/unknown.ts';
import type { Log } from '../../../common/telemetry/log.ts';
import { isUrgent, type Notification, parseNotification, serializeNotification } from '../notification.ts';
import { EgressFrame, type EgressProcessConfiguration, type Outcome } from '../protocol.ts';
import { type CallOptions, Calls } from './calls.ts';

export interface EgressProcessOptions {
  readonly configuration: EgressProcessConfiguration;
  /** The queue directory. It is created if needed and owned by `user`. */
  readonly queueDirectory: string;
  /** The user that the process switches to. Undefined keeps the broker's user. */
  readonly user: ChildUser | undefined;
  /** The directory that holds `broker/` and `hsm-adapters/`. */
  readonly root: string;
  readonly log: Log;
  readonly onOutcome?: ((outcome: Outcome) => void) | undefined;
  readonly restartPolicy?: RestartPolicy | undefined;
}

export interface EgressProcessStatus {
  readonly pid: number | undefined;
  readonly uid: number;
  readonly isReady: boolean;
  /** During a planned start, the time by which the process should be ready, in Unix milliseconds. */
  readonly readyByMs: number | undefined;
  readonly restarts: number;
  /** Deliveries on disk, as last reported. */
  readonly queued: number;
  /** Notifications that the egress process has not yet written to disk. */
  readonly untaken: number;
  /** Notifications that could not be queued plus abandoned deliveries, since the broker started. */
  readonly lost: number;
  /** Destinations with no successful delivery since their last failure. */
  readonly failing: readonly FailingDestination[];
}

interface FailingDestination {
  readonly destination: string;
  /** The time of the first failure since the last success, in RFC 3339. */
  readonly since: string;
  readonly why: string;
}

/** The notification was not queued and may be retried. */
class EgressError extends Error {
  override readonly name = 'EgressError';
}

interface PendingNotification {
  readonly notice: Notification;
  readonly resolve: () => void;
  readonly reject: (error: EgressError) => void;
}

export interface EgressProcess {
  /**
   * Resolves once the notification is on disk for every subscribed destination, with no timeout. If the queue is full
   * or the notification is invalid, it is dropped and reported in the operational log. The call still resolves, so a
   * caller that sends sequentially reaches its urgent notifications.
   *
   * @throws EgressError if the write failed, too many notifications are pending, or the process is stopped. The caller
   * should retry.
   */
  enqueueNotification(notification: Notification): Promise<void>;
  /** The response is untrusted JSON. Rejects with a printable message on failure, process exit or timeout. */
  call(method: string, request: object, options: CallOptions): Promise<unknown>;
  /** Allows two seconds for deliveries and resolves once the old process exits. Call `dryRunEgressProcess` first. */
  replace(configuration: EgressProcessConfiguration): Promise<void>;
  status(): EgressProcessStatus;
  stop(): Promise<void>;
}

const MAX_PENDING_NOTIFICATIONS = 4_096;
const RESERVED_FOR_URGENT = 256;
const MAX_PENDING_BYTES = 64 << 20;
const START_MS = 20_000;
const MAX_UNREACHABLE = 128;

/**
 * Delivery is at least once: a notification is held until it is on disk, and resent if the process dies.
 * The process is untrusted. A bad frame gets it killed, and its reports affect only statistics.
 */
export function startEgressProcess(options: EgressProcessOptions): EgressProcess {
  return new SupervisedEgress(options);
}

/** Tries a configuration without delivering. Returns a line per unreachable peer, or throws if it cannot run. */
export async function dryRunEgressProcess(options: EgressProcessOptions): Promise<readonly string[]> {
  const { promise, resolve, reject } = Promise.withResolvers<Buffer>();
  const child = new SupervisedChild(specOf(options), {
    started: (channel) =>
      channel.send(EgressFrame.Try, 0, Buffer.from(JSON.stringify(options.configuration))),
    frame: (type, _id, payload) =>
      type === EgressFrame.Ready ? resolve(Buffer.from(payload)) : reject(new Error(printable(payload))),
    exited: ({ error }) =>
      reject(new Error(`a new egress process did not start: ${error?.message ?? 'it exited'}`)),
    log: (line) => options.log('warn', line, { process: 'courier' }),
  });
  const limit = setTimeout(() => child.kill(new Error('no answer in time')), START_MS);
  child.start();
  try {
    return (await promise).toString().split('\n', MAX_UNREACHABLE).filter(Boolean).map(printable);
  } finally {
    clearTimeout(limit);
    await child.stop();
  }
}

/** Creates the queue directory too. Call it for each new set of files: permission flags name symlink targets. */
function specOf({ root, user, queueDirectory, configuration }: EgressProcessOptions): ChildSpec {
  mkdirSync(queueDirectory, { recursive: true, mode: 0o700 });
  // Do not follow a symbolic link, which would give its target to the egress user.
  if (user !== undefined) lchownSync(queueDirectory, user.uid, user.gid);
  return {
    role: 'courier',
    name: 'courier',
    entry: entryUrl('broker/api/egress/child/egress', root),
    flags: egressFlags(root, {
      queueDirectory,
      files: configuration.destinations
        .flatMap((destination) =>
          destination.kind !== 'hook'
            ? [destination.secretFile, ...(destination.caFile === undefined ? [] : [destination.caFile])]
            : [],
        )
        .concat(configuration.serviceFiles ?? []),
      sinkFiles: configuration.sinks?.all.flatMap(({ file }) => file ?? []) ?? [],
      hasHooks: configuration.destinations.some(({ kind }) => kind === 'hook'),
    }),
    env: { MALLOC_ARENA_MAX: '1' },
    cwd: queueDirectory,
    user,
  };
}

class SupervisedEgress implements EgressProcess {
  #options: EgressProcessOptions;
  #child: SupervisedChild;
  readonly #pending = new Map<number, PendingNotification>();
  readonly #calls = new Calls();
  #successor: SupervisedChild | undefined;
  #lastId = 0;
  #queued = 0;
  #lost = 0;
  readonly #failing = new Map<string, FailingDestination>();
  #isReady = false;
  #readyByMs: number | undefined = Date.now() + START_MS;
  #isStopping = false;

  constructor(options: EgressProcessOptions) {
    this.#options = options;
    this.#child = this.#supervised();
    this.#child.start();
  }

  #supervised(): SupervisedChild {
    const { log, restartPolicy } = this.#options;
    return new SupervisedChild(
      specOf(this.#options),
      {
        started: (channel) => this.#started(channel),
        frame: (type, id, payload) => this.#frame(type, id, payload),
        exited: (exit) => this.#exited(exit),
        log: (line) => log('warn', line, { process: 'courier' }),
      },
      restartPolicy === undefined ? {} : { restartPolicy },
    );
  }

  async enqueueNotification(notification: Notification): Promise<void> {
    const room = isUrgent(notification)
      ? MAX_PENDING_NOTIFICATIONS
      : MAX_PENDING_NOTIFICATIONS - RESERVED_FOR_URGENT;
    if (this.#isStopping || this.#pending.size >= room)
      throw new EgressError('the egress process is not accepting notifications');
    try {
      parseNotification(serializeNotification(notification));
    } catch (error) {
      // An invalid notification would crash the egress process on every resend.
      this.#reportLost('invalid notification dropped', notification.id, {
        why: messageOf(error),
      });
      return;
    }
    await new Promise<void>((resolve, reject) => {
      this.#lastId = (this.#lastId + 1) >>> 0;
      this.#pending.set(this.#lastId, { notice: notification, resolve, reject });
      if (this.#isReady) this.#send(this.#lastId, notification);
    });
  }

  async call(method: string, request: object, options: CallOptions): Promise<unknown> {
    if (this.#isStopping) throw new EgressError('the egress process is stopped');
    return await this.#calls.call(this.#isReady ? this.#channel() : undefined, method, request, options);
  }

  async replace(configuration: EgressProcessConfiguration): Promise<void> {
    this.#options = { ...this.#options, configuration };
    const [old, next] = [this.#child, this.#supervised()];
    this.#successor = next;
    if (this.#isReady) this.#readyByMs = Date.now() + START_MS;
    this.#isReady = false;
    await old.stop({ requestShutdown: (channel) => channel.send(EgressFrame.Finish, 0) });
    // If two calls waited for the same process, only the later one starts a successor.
    if (this.#isStopping || this.#successor !== next) return;
    for (const name of this.#failing.keys())
      if (!configuration.destinations.some((destination) => destination.name === name))
        this.#failing.delete(name);
    [this.#child, this.#successor] = [next, undefined];
    next.start();
  }

  status(): EgressProcessStatus {
    return {
      pid: this.#child.pid,
      uid: this.#child.uid,
      isReady: this.#isReady,
      readyByMs: this.#readyByMs,
      restarts: this.#child.restarts,
      queued: this.#queued,
      untaken: this.#pending.size,
      lost: this.#lost,
      failing: [...this.#failing.values()],
    };
  }

  stop(): Promise<void> {
    this.#isStopping = true;
    for (const { reject } of this.#pending.values()) reject(new EgressError('the egress process is stopped'));
    this.#pending.clear();
    this.#calls.failAll('the egress process is stopped');
    return this.#child.stop();
  }

  #started(channel: FrameChannel): void {
    const { configuration } = this.#options;
    channel.send(EgressFrame.Configure, 0, Buffer.from(JSON.stringify(configuration)));
  }

  #frame(type: number, id: number, payload: Buffer): void {
    switch (type) {
      case EgressFrame.Ready: {
        const { queued } = JSON.parse(payload.toString('utf8')) as { queued: number };
        if (!Number.isSafeInteger(queued)) throw new Error('reported an invalid queue length');
        if (this.#successor !== undefined) return;
        this.#isReady = true;
        this.#readyByMs = undefined;
        this.#queued = queued;
        this.#options.log('info', 'courier ready', { queued });
        for (const [number, { notice }] of this.#pending) this.#send(number, notice);
        if (this.#child.channel !== undefined) this.#calls.sendWaiting(this.#child.channel);
        return;
      }
      case EgressFrame.Answer:
        this.#calls.answer(id, payload);
        return;
      case EgressFrame.CallFailed:
        this.#calls.fail(id, printable(payload));
        return;
      case EgressFrame.Failed:
        this.#options.log('error', 'the egress process cannot start', { why: printable(payload) });
        return;
      case EgressFrame.Taken:
        this.#settle(id)?.resolve();
        return;
      case EgressFrame.Full: {
        const untaken = this.#settle(id);
        if (untaken === undefined) return;
        const destinations = printable(payload);
        this.#reportLost('notification dropped: the queue is full', untaken.notice.id, { destinations });
        untaken.resolve();
        return;
      }
      case EgressFrame.NotWritten:
        this.#settle(id)?.reject(
          new EgressError(`the notification cannot be written: ${printable(payload)}`),
        );
        return;
      case EgressFrame.Outcome:
        this.#queued = id;
        this.#outcome(readOutcome(payload));
        return;
      default:
        throw new Error(`unexpected frame of type ${type}`);
    }
  }

  #settle(id: number): PendingNotification | undefined {
    const untaken = this.#pending.get(id);
    this.#pending.delete(id);
    return untaken;
  }

  #outcome(outcome: Outcome): void {
    const { destination, notice, what, attempts, why = '' } = outcome;
    const isWanted = this.#options.configuration.destinations.some(({ name }) => name === destination);
    if (what === 'delivered') this.#failing.delete(destination);
    else if (isWanted && what !== 'unreadable') {
      const since = this.#failing.get(destination)?.since ?? new Date().toISOString();
      this.#failing.set(destination, { destination, since, why });
    }
    const fields = { destination, notice, attempts, why };
    if (what === 'given-up') this.#reportLost('notification delivery abandoned', notice, fields);
    else if (what === 'unreadable')
      this.#options.log('warn', 'a queue file contains no valid notification', fields);
    // Log only at powers of two, so that a long outage does not flood the operational log.
    else if (what === 'failed' && (attempts & (attempts - 1)) === 0)
      this.#options.log('warn', 'notification delivery failed and will be retried', fields);
    this.#options.onOutcome?.(outcome);
  }

  #send(id: number, notification: Notification): void {
    this.#channel()?.send(EgressFrame.Tell, id, Buffer.from(serializeNotification(notification)));
  }

  /** Returns undefined if no process is running. Kills a process that has stopped reading its pipe. */
  #channel(): FrameChannel | undefined {
    const channel = this.#child.channel;
    if (channel === undefined || channel.pendingBytes <= MAX_PENDING_BYTES) return channel;
    this.#child.kill(new Error('is not reading its pipe'));
    return undefined;
  }

  #reportLost(message: string, notice: string, fields: Record<string, string | number> = {}): void {
    this.#lost += 1;
    this.#options.log('error', message, { ...fields, notice });
  }

  #exited({ code, signal, error }: ChildExit): void {
    this.#isReady = false;
    this.#calls.failSent('the egress process exited');
    if (this.#isStopping || this.#successor !== undefined) return;
    this.#readyByMs = undefined;
    this.#options.log('error', 'courier ended', {
      how: error?.message ?? (signal === null ? `exit code ${code}` : signal),
    });
  }
}

function readOutcome(payload: Buffer): Outcome {
  const { destination, notice, what, attempts, why } = JSON.parse(payload.toString('utf8')) as Outcome;
  const isKnown = what === 'delivered' || what === 'failed' || what === 'given-up' || what === 'unreadable';
  if (!isKnown || !Number.isSafeInteger(attempts)) throw new Error('reported an invalid outcome');
  return {
    destination: printable(destination),
    notice: printable(notice),
    what,
    attempts,
    why: why === undefined ? undefined : printable(why),
  };
}

/** Truncates untrusted text and replaces control characters that a terminal or log viewer would interpret. */
export function printable(text: string | Buffer): string {
  return String(text).slice(0, 500).replace(/\p{C}/gu, '?');
}
