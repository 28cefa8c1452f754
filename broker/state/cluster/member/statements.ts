/** Signs and verifies records, heartbeats and snapshot descriptors. Each broker has its own Ed25519 key. */

import { createPublicKey, type KeyObject, sign, verify } from 'node:crypto';
import { z } from 'zod';
import type { Signed } from '../journal.ts';

const count = z.int().nonnegative();
const position = z.object({ version: count, root: z.string() });
const common = { cluster: z.string(), origin: z.string() };

/** Unknown fields from later versions are ignored. An incompatible change needs a new prefix. */
const SCHEMAS = {
  record: z.object({
    ...common,
    /** A sequence number that increases per origin. */
    number: count,
    /** The position that the author had seen. The record is valid only in a history that contains it. */
    basis: position,
    /** Unix milliseconds. Informational only. */
    time: z.number(),
    /** Encoded by `encodeCall`. */
    calls: z.array(z.string()),
    /** Set when an operator or a majority ends rollback recovery for this epoch. */
    goesOn: z.string().optional(),
  }),
  heartbeat: z.object({
    ...common,
    /** A random id for each process start. */
    run: z.string(),
    /** A sequence number that increases per origin, across restarts too. */
    beat: count,
    time: z.number(),
    position,
    /** The version that the broker's listeners have applied. */
    inForce: count,
    /** The latest version for which the broker has requested confirmations. */
    awaits: count.optional(),
    /** True if the broker can write shared state, and does not decline to lead. */
    isInTouch: z.boolean(),
    hasStopped: z.boolean(),
    /** True if the broker has diverged: it cannot follow the journal, and restores no records. */
    hasParted: z.boolean(),
    /** The epoch of the database that the broker uses. */
    epoch: z.string().optional(),
    /** True if the broker's audit log refers to records that its replica lacks. */
    isBehindLog: z.boolean().optional(),
    /** A random challenge, present while the broker suspects a rollback. All peers must answer it. */
    asks: z.string().optional(),
    /** True if the suspected rollback is neither a failover nor `VACUUM FULL`. */
    suspectsRestore: z.boolean().optional(),
    /** The peers' challenges that this broker answers: it has since seen all its own records in the database. */
    answers: z.array(z.string()),
    /** The origins that the broker counts as members. */
    members: z.array(z.string()).optional(),
    /** The stopped members that the broker would not await after a failover. See `CleanStops`. */
    excuses: z.array(z.string()).optional(),
    /** The members that the majority went on without, and the position at which it did. */
    absent: z.array(position.extend({ origin: z.string() })).optional(),
    reports: z.record(z.string(), z.unknown()),
  }),
  snapshot: z.object({
    ...common,
    position,
    sha256: z.string(),
    /** The length of the compressed content. A stored snapshot from before the switch-over may lack this and `time`. */
    bytes: count.optional(),
    time: z.number().optional(),
  }),
};

type Kind = keyof typeof SCHEMAS;
export type Statement<K extends Kind> = z.infer<(typeof SCHEMAS)[K]>;

/** The members' public keys by origin, in the order in which they become leader. */
export type Members = ReadonlyMap<string, KeyObject>;

export class Statements {
  readonly origin: string;
  readonly publicKey: KeyObject;
  readonly members: () => Members;
  readonly #privateKey: KeyObject;

  constructor(origin: string, privateKey: KeyObject, members: () => Members) {
    this.origin = origin;
    this.publicKey = createPublicKey(privateKey);
    this.members = members;
    this.#privateKey = privateKey;
  }

  sign<K extends Kind>(kind: K, statement: Omit<Statement<K>, 'origin'>): Signed {
    const { origin } = this;
    const body = Buffer.from(prefixOf(kind) + JSON.stringify({ origin, ...statement }));
    return { origin, body, signature: sign(null, body, this.#privateKey) };
  }

  /** Returns the verified statement, or a rejection reason to append to a subject ("record 7 …"). */
  read<K extends Kind>(kind: K, cluster: string, signed: Signed): Statement<K> | string {
    const key = this.members().get(signed.origin);
    // The origin is untrusted input until the signature is verified.
    if (key === undefined) {
      return `is from ${JSON.stringify(signed.origin.slice(0, 200))}, which is not among cluster.members`;
    }
    return readStatement(kind, cluster, signed, key);
  }
}

/** Like `Statements.read`, with the signer's key given. */
export function readStatement<K extends Kind>(
  kind: K,
  cluster: string,
  { origin, body, signature }: Signed,
  key: KeyObject,
): Statement<K> | string {
  if (!verify(null, body, key, signature)) return `was not signed by ${origin}`;
  const text = Buffer.from(body).toString('utf8');
  const parsed = text.startsWith(prefixOf(kind))
    ? SCHEMAS[kind].safeParse(jsonOf(text.slice(prefixOf(kind).length)))
    : undefined;
  if (parsed?.data === undefined) return `is not a ${kind} that this version of Lastmile can read`;
  if (parsed.data.origin !== origin) return `was not signed by ${origin}`;
  if (parsed.data.cluster !== cluster) return 'belongs to another cluster';
  return parsed.data as Statement<K>;
}

/** Returns the origin that a record's body names, without verifying it. */
export function claimedAuthor({ body }: Signed): string | undefined {
  const text = Buffer.from(body).toString('utf8').slice(prefixOf('record').length);
  return z.object(common).safeParse(jsonOf(text)).data?.origin;
}

/** A removed member can sign anything, and must not be able to stop the reader with it. */
function jsonOf(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

function prefixOf(kind: Kind): string {
  return `lastmile-cluster-${kind}-v1\n`;
}
