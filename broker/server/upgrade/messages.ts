/**
 * Defines the upgrade protocol, which is JSON over Node's IPC channel. The two brokers are of adjacent releases. The
 * supervisor may be years older than both, so what it reads or sends may gain fields, but never change or lose one.
 *
 *     old broker                            new broker
 *     offer     ───────────────────────▶   logs in, self-tests keys, reads the log, starts gateways
 *               ◀──── call, answer ────▶   the old broker performs the writes that those steps need
 *               ◀───────────────────────   ready
 *     accept    ───────────────────────▶   its gateways accept connections and hold requests
 *               ◀───────────────────────   holding
 *     sends GOAWAY, drains, closes the log
 *     released  ───────────────────────▶   takes the lock, opens the log, serves workloads, publishes
 *               ◀───────────────────────   serving
 *     unpublished ─────────────────────▶   serves operators too
 *
 * The protocol does not guarantee a single writer. The exclusive lock on state.db does, and the kernel releases it if a
 * process dies.
 */

import { channel } from 'node:diagnostics_channel';
import type { Log } from '../../common/telemetry/log.ts';
import type { CredentialHandover } from '../../identity/credential/credentials.ts';
import type { HandedOverFetches } from '../../keys/consumers/key-fetches.ts';
import type { AuthenticationSettings } from '../config/governed-settings.ts';
import type { NamedDescriptor } from '../process/sockets.ts';
import type { IssuerReloader } from '../reload/issuer-reloader.ts';

export interface Upgrade {
  readonly id: string;
  /** The real path of the `main.js` to run. */
  readonly program: string;
  /** The target of a later rollback, or empty if there is none. */
  readonly previous: string;
}

export interface Offer extends Upgrade {
  /** The old broker's version. The previous release sends none, so its runtime manifest is read instead. */
  readonly version?: string;
  /** A copy of state.db for the new broker to read while the old one holds the lock. */
  readonly stateCopy: string;
  readonly stateSchema: number;
  readonly stateDirectory: string;
  readonly logDirectory: string;
  readonly policyHash: string;
  /** The active administrators, which may differ from those in lastmile.yaml on disk. */
  readonly administrators: readonly string[];
  readonly authentication: AuthenticationSettings;
  readonly issuerKeys: IssuerReloader['held'];
  readonly indexFormat: number;
  /** The names of the old broker's capabilities, which decide whether a rollback is possible. */
  readonly features: readonly string[];
}

export interface TokenReport {
  readonly name: string;
  /** The reason why the token is not logged in, or empty if it is. */
  readonly problem: string;
  /** The `name#version` of each key that failed its self-test on the token, with the reason. */
  readonly unusable: readonly (readonly [string, string])[];
}

/** The messages between the two brokers, by name. All except `call` and `answer` are sent once. */
export interface PeerMessages {
  readonly offer: Offer;
  readonly ready: { readonly tokens: readonly TokenReport[] };
  readonly accept: object;
  readonly holding: object;
  readonly released: { readonly logSize: number; readonly credentials: CredentialHandover };
  /** A supervisor of an earlier release arms its watchdog only for a broker that sends `answersPing`. */
  readonly serving: { readonly answersPing: true };
  readonly unpublished: object;
  /** Records which key versions each client has fetched. Sent after `serving` because it can be large. */
  readonly consumers: { readonly looks: readonly HandedOverFetches[] };
  readonly failed: { readonly why: string };
  readonly call: { readonly id: number; readonly method: string; readonly parameters: readonly unknown[] };
  readonly answer: { readonly id: number; readonly value?: unknown; readonly error?: string };
}

interface ForPeer {
  readonly type: 'peer';
  readonly name: keyof PeerMessages;
  readonly body: object;
}

export type ToSupervisor =
  | ForPeer
  | { readonly type: 'start-peer'; readonly program: string }
  /** Asks the peer to stop, and kills it after `graceMs`. */
  | { readonly type: 'end-peer'; readonly graceMs: number }
  /** The sender is now the only broker and is serving. It needs at most `stopLimitMs` to shut down gracefully. */
  | { readonly type: 'settled'; readonly stopLimitMs: number; readonly answersPing: true }
  | { readonly type: 'pong' }
  /** Names the changed files that the sender has rejected since it settled. Empty once all are active. */
  | { readonly type: 'rejected'; readonly files: string }
  /** A `hang_limit` changed. The supervisor ignores a decrease, as calls may still run under the old limit. */
  | { readonly type: 'stop-limit'; readonly stopLimitMs: number }
  | { readonly type: 'stop' };

export type FromSupervisor =
  | ForPeer
  | { readonly type: 'peer-gone'; readonly how: string }
  | { readonly type: 'stop' }
  | { readonly type: 'ping' }
  | { readonly type: 'hang-up' };

/** The environment variable that passes `Start`, as JSON, to a broker that the supervisor starts. */
export const START_VARIABLE = 'LASTMILE_STARTED_BY_KEEPER';

export interface Start {
  readonly sockets: readonly NamedDescriptor[];
  /** The program path that the first process was started with, without resolving symbolic links. */
  readonly installed: string;
  /** True if another broker is serving and will send an `offer`. */
  readonly hasPeer: boolean;
}

/** The steps in order, each with the broker that reaches it. test/with-tools/upgrade kills each broker at every step. */
export const STEPS = {
  offered: 'old',
  'logging-in': 'new',
  ready: 'new',
  holding: 'new',
  finished: 'old',
  released: 'old',
  locked: 'new',
  answering: 'new',
} as const;

const steps = channel('lastmile:upgrade');

export function reportUpgradeStep(step: keyof typeof STEPS, log: Log): void {
  log('info', `upgrade: ${step}`, { broker: STEPS[step] });
  steps.publish(step);
}
