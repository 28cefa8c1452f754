/** What brokers say to each other through the database, each under its own Ed25519 key: records, heartbeats, snapshots. */

import { type KeyObject, sign, verify } from 'node:crypto';
import { z } from 'zod';
import type { Signed } from '../journal.ts';

const count = z.int().nonnegative();
const position = z.object({ version: count, root: z.string() });
const common = { cluster: z.string(), origin: z.string() };

/** Members that a later version adds are passed over. What changes the meaning has another prefix. */
const FORMS = {
  record: z.object({
    ...common,
    /** Rises with each of its origin. */
    number: count,
    /** What its broker had seen: it counts after that history and no other. */
    basis: position,
    /** Milliseconds of the Unix epoch, for whoever reads the journal. */
    time: z.number(),
    /** As `encodeCall` writes them. */
    calls: z.array(z.string()),
    /** An operator has ended the doubt about this epoch. */
    goesOn: z.string().optional(),
  }),
  heartbeat: z.object({
    ...common,
    /** Random, for each start. */
    run: z.string(),
    /** Rises with each of its origin, over restarts too. */
    beat: count,
    time: z.number(),
    position,
    /** The version that its rooms go by. */
    inForce: count,
    /** It waits, or has waited, to hear that this version is in force at the others. */
    awaits: count.optional(),
    /** It can spend. */
    isInTouch: z.boolean(),
    hasStopped: z.boolean(),
    /** It cannot follow the journal, and puts nothing back. */
    hasParted: z.boolean(),
    /** Of the database that it goes by. */
    epoch: z.string().optional(),
    /** Its log has gone by records that it does not have. */
    isBehindLog: z.boolean().optional(),
    /** Random: it doubts the database, and wants to hear from everybody. */
    asks: z.string().optional(),
    /** What others ask: the database had all that this broker has after it read these. */
    answers: z.array(z.string()),
    reports: z.record(z.string(), z.unknown()),
  }),
  snapshot: z.object({ ...common, position, sha256: z.string() }),
};

type Kind = keyof typeof FORMS;
export type Statement<K extends Kind> = z.infer<(typeof FORMS)[K]>;

/** The brokers of a cluster, in the order of the configuration: public keys by origin. */
export type Members = ReadonlyMap<string, KeyObject>;

export class Statements {
  readonly origin: string;
  readonly members: () => Members;
  readonly #privateKey: KeyObject;

  constructor(origin: string, privateKey: KeyObject, members: () => Members) {
    this.origin = origin;
    this.members = members;
    this.#privateKey = privateKey;
  }

  sign<K extends Kind>(kind: K, statement: Omit<Statement<K>, 'origin'>): Signed {
    const { origin } = this;
    const body = Buffer.from(prefixOf(kind) + JSON.stringify({ origin, ...statement }));
    return { origin, body, signature: sign(null, body, this.#privateKey) };
  }

  /** @returns what it says; or, as the end of a sentence about it, why it does not count */
  read<K extends Kind>(kind: K, cluster: string, { origin, body, signature }: Signed): Statement<K> | string {
    const key = this.members().get(origin);
    // The name is the database's word until the signature is checked.
    if (key === undefined)
      return `is of ${JSON.stringify(origin.slice(0, 200))}, which is not among cluster.members`;
    if (!verify(null, body, key, signature)) return `is not what ${origin} has signed`;
    const text = Buffer.from(body).toString('utf8');
    const parsed = text.startsWith(prefixOf(kind))
      ? FORMS[kind].safeParse(JSON.parse(text.slice(prefixOf(kind).length)))
      : undefined;
    if (parsed?.data === undefined) return `is no ${kind} that this version of Lastmile can read`;
    if (parsed.data.origin !== origin) return `is not what ${origin} has signed`;
    if (parsed.data.cluster !== cluster) return 'is of another cluster';
    return parsed.data as Statement<K>;
  }
}

function prefixOf(kind: Kind): string {
  return `lastmile-cluster-${kind}-v1\n`;
}
