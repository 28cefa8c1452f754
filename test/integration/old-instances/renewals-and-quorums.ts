/** The renewal lines, proofs, waiting approvals, destructions and envelopes that the fixtures hold. */

import type { SealedField } from './pools-and-members.ts';
import { LEDGER } from './retries.ts';

export const HOST = 'spiffe://example.org/ns/hosts/sa/api';

/**
 * The client profiles of `HOST`.
 * - `renewed` has renewed twice.
 * - `copied` has the first certificate and key of `renewed`.
 * - `interrupted` has its first certificate and a pending key. The broker certified that key, and the response was lost.
 */
export const HOST_PROFILES = ['renewed', 'copied', 'interrupted'] as const;

/** The signed files in the fixture's `gate/`, each with `FILE.sig`, `FILE.proof` and the trust file `FILE.trust.yaml`. */
export const GATED_FILES = [
  { file: 'listed.tar', key: 'gate/listed', voters: ['alice', 'bob'] },
  { file: 'single.tar', key: 'gate/single', voters: ['carol'] },
] as const;

/** The keys with an open request to sign `WAITING_MESSAGE`. Its votes meet one branch of the quorum. */
export const WAITING_KEYS = {
  /** alice and bob voted. The wait ends within an hour of the recording. */
  short: 'waiting/short',
  /** carol voted. The wait lasts a day. */
  long: 'waiting/long',
  /** carol voted, and was frozen and unfrozen, which started the day's wait again. */
  restarted: 'waiting/restarted',
};
export const WAITING_MESSAGE = 'ship it';

/** Version 1 of each is due for destruction within an hour of the recording. A workload tried to decrypt with both. */
export const DOOMED_KEYS = {
  held: 'doomed/held',
  /** Scheduled with `--despite-reads`. */
  overridden: 'doomed/overridden',
};

export const V4_KEY = 'labelled/data';

/** The release used one of the two signatures of each. */
export const LONG_CALENDAR_KEYS = ['calendar/quarter', 'calendar/year'];

export const QUORUM_GROUPS = '  engineering: [alice, bob]\n  ciso: [carol]\n';

export const DOOMED_KEY_SETTINGS = '  - { id: doomed, keys: [doomed/*], destroyAfter: 30m }\n';

const EITHER = 'any: [{ approvals: 2, of: engineering }, { approvals: 1, of: ciso }], within: 7d';

export const QUORUM_RULES = `
  - id: hosts
    workloads: ["${HOST}"]
    keys: [payments/webhook]
    operations: [mac]
  - id: gate-listed
    workloads: ["${LEDGER}"]
    keys: [gate/listed]
    operations: [sign]
    quorum: { ${EITHER}, wait: 1s, covers: manifest }
  - id: gate-single
    workloads: ["${LEDGER}"]
    keys: [gate/single]
    operations: [sign]
    quorum: { ${EITHER}, wait: 1s }
  - id: short-wait
    workloads: ["${LEDGER}"]
    keys: [${WAITING_KEYS.short}]
    operations: [sign]
    quorum: { ${EITHER}, wait: 30m }
  - id: long-wait
    workloads: ["${LEDGER}"]
    keys: [${WAITING_KEYS.long}, ${WAITING_KEYS.restarted}]
    operations: [sign]
    quorum: { ${EITHER}, wait: 1d }
  - id: stored-data
    workloads: ["${LEDGER}"]
    keys: [doomed/*, ${V4_KEY}]
    operations: [generate-data-key, encrypt, decrypt, re-encrypt]
  - id: quarterly
    workloads: ["${LEDGER}"]
    keys: [calendar/quarter]
    operations: [sign]
    limits: [{ max: 2, per: quarter, zone: Europe/Berlin, by: key }]
  - id: yearly
    workloads: ["${LEDGER}"]
    keys: [calendar/year]
    operations: [sign]
    limits: [{ max: 2, per: year, zone: Europe/Berlin, by: key }]`;

export interface WaitingApproval {
  readonly id: string;
  /** The end of the waiting period that the release announced, in RFC 3339. */
  readonly waitsUntil: string;
}

export interface QuorumRecord {
  /** The CKA_ID of the renewal CA on token a, in hex. */
  readonly renewalCaId: string;
  readonly waiting: Readonly<Record<keyof typeof WAITING_KEYS, WaitingApproval>>;
  /** The audit entry of each gated file's signature, as LEAF@ORIGIN. */
  readonly gatedUses: Readonly<Record<string, string>>;
  /** Of `message`, by version 1 of the held key, in base64. */
  readonly heldCiphertext: string;
  /** Under `V4_KEY`, like the fixture's file `envelope-v4`. The last two share a data key. */
  readonly v4Fields: readonly SealedField[];
}
