/**
 * What the processes of an upgrade say to each other, as JSON over Node's IPC channel. They are of different versions, and the
 * keeper may be years older than both brokers: fields may be added here, none may be changed or removed.
 *
 *     old broker                            new broker
 *     offer     ───────────────────────▶   logs in, proves keys, reads the log, starts gateways
 *               ◀──── call, answer ────▶   whatever of that has to be written, the old one writes
 *               ◀───────────────────────   ready
 *     accept    ───────────────────────▶   its gateways accept; requests are held
 *               ◀───────────────────────   holding
 *     GOAWAY, finishes, closes the log
 *     released  ───────────────────────▶   takes the lock, opens the log, answers workloads, publishes
 *               ◀───────────────────────   serving
 *     unpublished ─────────────────────▶   answers operators too
 *
 * None of this decides who writes. That is the exclusive lock on state.db, which the kernel takes from a process that dies.
 */

import { channel } from 'node:diagnostics_channel';
import type { Log } from '../../common/telemetry/log.ts';
import type { HandedCredentials } from '../../identity/credential/credentials.ts';
import type { HandedLooks } from '../../keys/consumers/looks.ts';
import type { AuthenticationSettings } from '../config/governed-settings.ts';
import type { NamedDescriptor } from '../process/sockets.ts';
import type { IssuersInForce } from '../reload/issuers-in-force.ts';

export interface Upgrade {
  readonly id: string;
  /** Real path of the `main.js` that is to serve. */
  readonly program: string;
  /** What a roll-back will go to afterwards; empty: nothing. */
  readonly previous: string;
}

export interface Offer extends Upgrade {
  /** A copy of state.db, for the new broker to read while the old one has the lock. */
  readonly stateCopy: string;
  readonly stateSchema: number;
  readonly stateDirectory: string;
  readonly logDirectory: string;
  readonly policyHash: string;
  /** Those in force, which need not be those of lastmile.yaml. */
  readonly administrators: readonly string[];
  /** Absent from an earlier version, which lets a reload change these settings anyway. */
  readonly authentication?: AuthenticationSettings;
  /** Absent from an earlier version. */
  readonly issuerKeys?: IssuersInForce['held'];
  /** Of the log's index. Absent from an earlier version, which wrote no snapshots of heads either. */
  readonly indexFormat?: number;
}

export interface TokenReport {
  readonly name: string;
  /** Why it is not logged into; empty: it is. */
  readonly problem: string;
  /** `name#version` of keys that are not proven there, each with why. */
  readonly unusable: readonly (readonly [string, string])[];
}

/** Between the brokers, by type. All but `call` and `answer` are sent once. */
export interface PeerMessages {
  readonly offer: Offer;
  readonly ready: { readonly tokens: readonly TokenReport[] };
  readonly accept: object;
  readonly holding: object;
  /** Without `credentials`, as from an earlier version, workloads attest again. */
  readonly released: { readonly logSize: number; readonly credentials?: HandedCredentials };
  readonly serving: object;
  readonly unpublished: object;
  /** What clients know of keys. After `serving`: it can be long. */
  readonly consumers: { readonly looks: readonly HandedLooks[] };
  readonly failed: { readonly why: string };
  readonly call: { readonly id: number; readonly method: string; readonly parameters: readonly unknown[] };
  readonly answer: { readonly id: number; readonly value?: unknown; readonly error?: string };
}

interface ForPeer {
  readonly type: 'peer';
  readonly name: keyof PeerMessages;
  readonly body: object;
}

export type ToKeeper =
  | ForPeer
  | { readonly type: 'start-peer'; readonly program: string }
  /** Told to stop, and killed after `graceMs`. */
  | { readonly type: 'end-peer'; readonly graceMs: number }
  /** This broker serves, and is the only one. It needs at most `stopLimitMs` to end in order. */
  | { readonly type: 'settled'; readonly stopLimitMs: number }
  /** A `hang_limit` has changed. A lower one does not count: calls may still run under the one before. */
  | { readonly type: 'stop-limit'; readonly stopLimitMs: number }
  | { readonly type: 'stop' };

export type FromKeeper =
  | ForPeer
  | { readonly type: 'peer-gone'; readonly how: string }
  | { readonly type: 'stop' }
  | { readonly type: 'hang-up' };

/** The environment variable in which a broker that the keeper starts finds its `Start`, as JSON. */
export const START_VARIABLE = 'LASTMILE_STARTED_BY_KEEPER';

export interface Start {
  readonly sockets: readonly NamedDescriptor[];
  /** The program as the first process was given it, links unresolved. */
  readonly installed: string;
  /** Another broker serves, and will make an offer. */
  readonly hasPeer: boolean;
}

/** In their order, each with the broker that reaches it. test/with-tools/upgrade kills either broker at every one. */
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

export function reached(step: keyof typeof STEPS, log: Log): void {
  log('info', `upgrade: ${step}`, { broker: STEPS[step] });
  steps.publish(step);
}

export function messageOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
