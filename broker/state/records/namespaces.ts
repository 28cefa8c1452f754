/**
 * Declares every kind of record in the `RecordStore`. Older members read these rows, and audit entries contain some of
 * them, so never change a released prefix or encoding.
 */

import { hash } from 'node:crypto';
import type { StateStore } from '../sqlite/database.ts';
import { type BearerRow, latestBindings } from '../tables/bearer-rows.ts';
import type { KeyChanges } from '../tables/rotation-rows.ts';
import type { Namespace, WriteMode } from './namespace.ts';

const digestOf = (text: string): string => hash('sha256', text, 'base64url');

/** The claims by which an issuer names the account that acted in a CI run. */
export interface Account {
  readonly issuer: string;
  readonly claims: Readonly<Record<string, string>>;
}

interface Run {
  readonly runId: string;
}

/** Returns canonical JSON (RFC 8785), so that one account has one record. */
function encodeAccount({ issuer, claims }: Account): string {
  const names = Object.keys(claims).sort();
  return `{"claims":${JSON.stringify(claims, names)},"issuer":${JSON.stringify(issuer)}}`;
}

function runActors(prefix: string): Namespace<Run & Account, Account, Run, 'insert'> {
  return {
    prefix,
    write: 'insert',
    // GitLab can retry a pipeline of any age.
    lifetime: 'permanent',
    recoveredAs: 'actor',
    path: (actor) => [digestOf(actor.runId), digestOf(encodeAccount(actor))],
    scope: ({ runId }) => [digestOf(runId)],
    encode: (account) => ({ holder: encodeAccount(account) }),
    decode: ({ holder }) => JSON.parse(holder) as Account,
  };
}

/** The accounts that acted in a CI run, by the claim that identifies the run. */
export const RUN_ACTORS = { run_id: runActors('run_id'), pipeline_id: runActors('pipeline_id') };

interface OfApproval {
  readonly approvalId: string;
}

interface Job {
  readonly job: string;
  /** When the approval expires, in Unix milliseconds. */
  readonly notAfter: number;
}

function jobs(prefix: string): Namespace<OfApproval & Pick<Job, 'job'>, Job, OfApproval, 'insert'> {
  return {
    prefix,
    write: 'insert',
    lifetime: ({ notAfter }) => notAfter,
    path: ({ approvalId, job }) => [approvalId, job],
    scope: ({ approvalId }) => [approvalId],
    encode: ({ job }) => ({ holder: job }),
    decode: ({ holder, expires }) => ({ job: holder, notAfter: expires }),
  };
}

/** The jobs that have asked for an approval, and those of them that were cancelled. */
export const WAITING_JOBS = { asked: jobs('asked'), cancelled: jobs('cancelled') };

/** Identifies a line of renewals. Keys are given by `credentialKeyOf`. */
export interface LineId {
  readonly workload: string;
  readonly firstKey: string;
}

interface RenewalAttempt {
  readonly newKey: string;
  /** In Unix milliseconds, like `keptUntil`. */
  readonly at: number;
  readonly keptUntil: number;
}

interface ReplacedKey {
  readonly oldKey: string;
}

const KEY_LENGTH = 64;
const RENEWAL_COLUMNS = ['digest', 'holder', 'at', 'expires', 'pod', 'number'] as const;
const linePath = ({ workload, firstKey }: LineId): string[] => [digestOf(workload), firstKey];

function decodeAttempt({ holder, at, expires }: BearerRow): RenewalAttempt {
  return { newKey: holder, at, keptUntil: expires };
}

/** The key that first replaced each key of a line. */
export const RENEWALS: Namespace<LineId & ReplacedKey, RenewalAttempt & ReplacedKey, LineId, 'claim'> = {
  prefix: 'renewal',
  write: 'claim',
  lifetime: ({ keptUntil }) => keptUntil,
  recoveredAs: 'renewal',
  columnOrder: RENEWAL_COLUMNS,
  path: (renewal) => [...linePath(renewal), renewal.oldKey],
  scope: linePath,
  encode: ({ newKey, at }) => ({ holder: newKey, at }),
  decode: (row) => ({ ...decodeAttempt(row), oldKey: row.digest.slice(-KEY_LENGTH) }),
};

/** Returns each of the workload's lines with the time of its latest renewal, without loading the records. */
export function latestRenewals(store: StateStore, workload: string): { firstKey: string; at: number }[] {
  const lines = latestBindings(store, `${RENEWALS.prefix}/${digestOf(workload)}`, KEY_LENGTH);
  return lines.map(({ name, at }) => ({ firstKey: name, at }));
}

/** The late retries of a line's renewals. No scope of `RENEWALS` contains them, because `retries` is no digest. */
export const RENEWAL_RETRIES: Namespace<
  LineId & Pick<RenewalAttempt, 'at'>,
  RenewalAttempt,
  LineId,
  'claim'
> = {
  prefix: 'renewal/retries',
  write: 'claim',
  lifetime: ({ keptUntil }) => keptUntil,
  recoveredAs: 'renewal',
  columnOrder: RENEWAL_COLUMNS,
  path: (retry) => [...linePath(retry), String(retry.at)],
  scope: linePath,
  encode: ({ newKey, at }) => ({ holder: newKey, at }),
  decode: decodeAttempt,
};

export interface ObjectId {
  readonly serial: string;
  readonly ckaId: string;
  /** Set only if the CKA_ID alone does not identify the object. */
  readonly label: string | undefined;
}

export type ObjectPurpose = 'import' | 'removal';

const OBJECT_COLUMNS = ['pod', 'at', 'expires', 'digest', 'number', 'holder'] as const;

/** Whether a token object outside the catalog is imported or deleted. */
export const OBJECT_CLAIMS: Namespace<ObjectId, { readonly purpose: ObjectPurpose }, never, 'claim'> = {
  prefix: 'object',
  write: 'claim',
  // No clock may cause a deletion.
  lifetime: 'permanent',
  columnOrder: OBJECT_COLUMNS,
  path: ({ serial, ckaId, label }) => [hash('sha256', JSON.stringify([serial, ckaId, label]))],
  scope: () => [],
  encode: ({ purpose }) => ({ holder: purpose }),
  decode: ({ holder }) => ({ purpose: holder as ObjectPurpose }),
};

/** One record for each time that the cluster gave up a member's records. */
export const RECORD_LOSSES: Namespace<{ readonly id: string }, object, 'all', 'insert'> = {
  prefix: 'object/losses',
  write: 'insert',
  lifetime: 'permanent',
  columnOrder: OBJECT_COLUMNS,
  path: ({ id }) => [id],
  scope: () => [],
  encode: () => ({ holder: '' }),
  decode: () => ({}),
};

interface TypedKey {
  readonly key: string;
}

/** The keys that have made a typed signature. `TypedKeys.recover` finds the records that a restore has lost. */
export const TYPED_KEYS: Namespace<TypedKey, TypedKey, 'all', 'insert'> = {
  prefix: 'typed',
  write: 'insert',
  lifetime: 'permanent',
  path: ({ key }) => [key],
  scope: () => [],
  encode: ({ key }) => ({ holder: key }),
  decode: ({ holder }) => ({ key: holder }),
};

interface OfRestore {
  /** Counts the restores that led to this state, from 1. */
  readonly restore: number;
}

/** A workload's key as a restore left it. */
export interface RestoredKey {
  readonly key: string;
  readonly newest: number;
  /** The versions that were active or awaited activation, or else the newest deactivated one. */
  readonly inService: readonly number[];
}

export interface RestoreHold extends OfRestore, RestoredKey {
  readonly newestOnTokens: number;
}

interface Restore extends OfRestore {
  /** The names and serials of the tokens to survey. */
  readonly tokens: readonly string[];
  readonly keys: readonly RestoredKey[];
}

function restoreRecords<Value extends OfRestore, Mode extends WriteMode>(
  prefix: string,
  write: Mode,
  name: (value: Value) => string,
): Namespace<Value, Value, OfRestore | 'all', Mode> {
  return {
    prefix,
    write,
    lifetime: 'permanent',
    path: (value) => [String(value.restore), name(value)],
    scope: (scope) => (scope === 'all' ? [] : [String(scope.restore)]),
    encode: (value) => ({ holder: JSON.stringify(value) }),
    decode: ({ holder }) => JSON.parse(holder) as Value,
  };
}

/** What each restore brought back. The prefixes of the next three begin with this one's. See `RestoreHolds`. */
export const RESTORES = restoreRecords<Restore, 'insert'>('restore', 'insert', () => 'keys');

/** The tokens that have been searched for newer versions. */
export const RESTORE_SURVEYS = restoreRecords<OfRestore & { readonly token: string }, 'insert'>(
  'restore-survey',
  'insert',
  ({ token }) => token,
);

/** The keys of which a search found a newer version. */
export const RESTORE_HOLDS = restoreRecords<RestoreHold, 'insert'>(
  'restore-hold',
  'insert',
  ({ key }) => key,
);

/** The versions that an operator has resumed. A permissive change must not wait in the outbox, so it is a claim. */
export const RESTORE_RELEASES = restoreRecords<
  OfRestore & { readonly key: string; readonly version: number },
  'claim'
>('restore-release', 'claim', ({ key, version }) => `${key}#${version}`);

interface PlanChanges {
  readonly plan: string;
  readonly changes: KeyChanges;
}

/** What a bulk plan changes about its keys, by which its progress is judged. Only a few plans change settings. */
export const PLAN_CHANGES: Namespace<
  Pick<PlanChanges, 'plan'>,
  Pick<PlanChanges, 'changes'>,
  never,
  'insert'
> = {
  prefix: 'plan-changes',
  write: 'insert',
  lifetime: 'permanent',
  path: ({ plan }) => [plan],
  scope: () => [],
  encode: ({ changes }) => ({ holder: JSON.stringify(changes) }),
  decode: ({ holder }) => ({ changes: JSON.parse(holder) as KeyChanges }),
};

export const NAMESPACES = [
  ...Object.values(RUN_ACTORS),
  ...Object.values(WAITING_JOBS),
  RENEWALS,
  RENEWAL_RETRIES,
  OBJECT_CLAIMS,
  RECORD_LOSSES,
  TYPED_KEYS,
  PLAN_CHANGES,
  RESTORES,
  RESTORE_SURVEYS,
  RESTORE_HOLDS,
  RESTORE_RELEASES,
];

/** Returns the name under which recovery reports a row of an attestation entry: a record's, or `bearer` for a token. */
export function recoveredKindOf({ digest }: BearerRow): 'actor' | 'renewal' | 'bearer' {
  const namespace = NAMESPACES.find(({ prefix }) => digest.startsWith(`${prefix}/`));
  return namespace?.recoveredAs ?? 'bearer';
}
