/**
 * Says, for each setting of a policy, which change is safe. Every other change widens access. The types come from the
 * policy's schema, so a new field does not compile without an entry. A rule's fields are in `terms/table.ts`.
 */

import { isForServers, limitsSingleLabels, UNSUITED_KEY_TYPES } from '../rule/certificate-purposes.ts';
import type { Window } from '../rule/windows.ts';
import { DEFAULT_DURATIONS } from '../schema/defaults.ts';
import { NONE } from '../schema/quorum-schema.ts';
import type { WrittenPolicy } from '../schema/schema.ts';
import { ROLE_METHODS, roleMethodMatches } from '../schema/vocabulary.ts';
import {
  addedOr,
  backTo,
  type Direction,
  fewer,
  fewerKeys,
  fewerWorkloads,
  higher,
  lower,
  more,
  narrower,
  openLess,
  removedOr,
  reversed,
  safeIf,
  type Table,
  turnedOff,
  turnedOn,
  unchanged,
  VOTES,
} from '../terms/direction.ts';
import type { Approver, ComparedFields, Replace } from '../terms/entry.ts';
import { RULE_FIELDS } from '../terms/table.ts';
import { impliesQuorum } from '../terms/written-seats.ts';
import { eachById, eachKept, fields, irrelevant, withDefault } from './direction.ts';

type Section<Name extends keyof WrittenPolicy> = NonNullable<WrittenPolicy[Name]>;
export type WrittenKeyEntry = Section<'keys'>[number];
type Profile = Section<'certificateProfiles'>[number];

/** A `keys` entry with its calendars resolved. */
export type KeySettings = Replace<
  WrittenKeyEntry,
  {
    rotation: Replace<WrittenKeyEntry['rotation'], { windows: readonly Window[] }>;
  }
>;

/** An allow rule with the definitions that it refers to, and the key settings that apply to one use. */
export type RuleTerms = Replace<
  ComparedFields,
  {
    profiles: Record<string, Profile>;
    /** For each profile, the settings that the rule's `when` reads. */
    readByCondition: Record<string, string>;
    /** The rule's id, if it keeps state. A copy has a budget of its own, and a new id escapes a freeze and dormancy. */
    counters: string;
  }
> &
  Pick<WrittenKeyEntry, keyof typeof KEY_USE>;

const fewerHosts = narrower<string>((wide, narrow) =>
  wide.startsWith('**.') ? narrow.endsWith(wide.slice(2)) : wide === narrow.replace(/^[^.*]+/, '*'),
);
const methodsOf = (patterns: readonly string[] = []): string[] =>
  ROLE_METHODS.filter((method) => patterns.some((pattern) => roleMethodMatches(pattern, method)));
/** For the name of some state. The term that keeps the state reports its own removal. */
const notReplaced: Direction<unknown> = safeIf((old, next) => old === undefined || next === undefined);

export const APPROVER: Direction<Approver> = removedOr(
  fields({
    id: unchanged,
    keys: fewer,
    // It forbids self-approval, but also lets the identity read approval requests.
    spiffeId: withDefault<string>(NONE, unchanged),
    alsoRequestsAs: reversed(fewerWorkloads),
    alsoActsAs: more,
    description: irrelevant,
  }),
);

/** Dropping a key usage that only some key types support lets the other types apply. */
const fewerKeyUsages: Direction<Profile['keyUsage']> = (old = [], next = []) => {
  const admitsOtherKeys = old.some((usage) => UNSUITED_KEY_TYPES.has(usage) && !next.includes(usage));
  return admitsOtherKeys ? [''] : fewer(old, next);
};

/** A host name in the CN must be among the allowed names only if the certificate is for servers. */
function freesCommonName(old: Profile | undefined, next: Profile | undefined): boolean {
  if (next?.subject?.CN === undefined) return false;
  return isForServers(old?.extKeyUsage) && !isForServers(next.extKeyUsage);
}

/** Without `names.dns`, a self-signed certificate may have any single label as its CN. */
function freesSingleLabel(old: Profile | undefined, next: Profile | undefined): boolean {
  if (old === undefined || next === undefined) return false;
  return limitsSingleLabels(old) && !limitsSingleLabels({ ...old, names: next.names });
}

const PROFILE: Direction<Profile> = removedOr((old, next) =>
  fields<Profile>({
    id: unchanged,
    issuer: unchanged,
    subject: fields({
      C: unchanged,
      ST: unchanged,
      L: unchanged,
      O: unchanged,
      OU: unchanged,
      CN: unchanged,
      serialNumber: unchanged,
    }),
    names: fields({
      dns: freesSingleLabel(old, next) ? unchanged : fewerHosts,
      uri: fewer,
      email: fewer,
      ip: fewer,
    }),
    wildcards: turnedOff,
    validity: fields({ max: lower, default: irrelevant, backdate: removedOr(lower) }),
    keyUsage: fewerKeyUsages,
    extKeyUsage: freesCommonName(old, next) ? unchanged : addedOr(fewer),
    // Only a leaf may have a workload's SPIFFE ID, so dropping `ca` widens a profile too.
    ca: old?.ca && next?.ca ? fields({ pathLength: addedOr(lower) }) : unchanged,
    crl: addedOr(
      fields({ validity: withDefault(DEFAULT_DURATIONS.crlValidity, lower), baseUrl: addedOr(unchanged) }),
    ),
    possession: backTo('csr'),
    mlDsaIssuer: turnedOff,
    mlDsaSubjects: turnedOff,
  })(old, next),
);

/** The key settings that apply to a workload's requests. */
const KEY_USE = {
  residency: addedOr<string>(unchanged),
  anyDigest: turnedOff,
  maxDecryptions: addedOr<number>(lower),
  decryptionEpoch: notReplaced,
};

const COMBINATORS = { approvers: eachById(APPROVER), eachKept, fields, irrelevant, withDefault };
const WRITTEN_RULE: Table<ComparedFields> = Object.assign(
  {},
  ...Object.entries(RULE_FIELDS).map(([name, { direction }]) => ({ [name]: direction(COMBINATORS) })),
);

/** A condition can be met, or a deny rule escaped, because a profile has less. `profiles` reports a new profile. */
export const READ_BY_CONDITION: Direction<Record<string, string>> = eachById(notReplaced);

export const RULE: Direction<RuleTerms> = fields({
  ...WRITTEN_RULE,
  profiles: eachById(PROFILE),
  readByCondition: READ_BY_CONDITION,
  counters: notReplaced,
  ...KEY_USE,
});

/** An old version stays trusted until it is retired, but its destruction is irreversible. */
const RETIRE: Direction<NonNullable<KeySettings['retire']>> = (old, next) =>
  fields<NonNullable<KeySettings['retire']>>({
    after: addedOr(next?.destroy ? unchanged : lower),
    destroy: withDefault(false, unchanged),
  })(old, next);

/** Whatever can delay a rotation keeps the old version in use for longer. */
const ROTATION: Direction<NonNullable<KeySettings['rotation']>> = (old, next) =>
  fields<NonNullable<KeySettings['rotation']>>({
    every: addedOr(lower),
    afterUses: addedOr(lower),
    windows: (old?.every ?? old?.afterUses) === undefined ? irrelevant : removedOr(reversed(openLess)),
    // The defaults of these two depend on the key, so adding or removing one has no known direction.
    overlap: lower,
    keep: lower,
    spread: turnedOff,
    needs: addedOr(unchanged),
    confirmedBy: fewerWorkloads,
    waitLimit: withDefault(DEFAULT_DURATIONS.waitLimit, lower),
    lookback: withDefault(DEFAULT_DURATIONS.lookback, lower),
    afterLimit: withDefault('stop', unchanged),
  })(old, next);

/** Compares the two entries that match one key. */
export const KEY: Direction<KeySettings> = fields({
  id: irrelevant,
  keys: irrelevant,
  // The verifiers of a path trust whoever signs with a key that is published there.
  publish: removedOr(
    fields({
      as: unchanged,
      maxAge: withDefault(DEFAULT_DURATIONS.publishMaxAge, lower),
      verifiers: irrelevant,
    }),
  ),
  rotation: ROTATION,
  retire: RETIRE,
  destroyAfter: withDefault(DEFAULT_DURATIONS.destroyAfter, higher),
  canary: turnedOn,
  owner: irrelevant,
  description: irrelevant,
  ...KEY_USE,
});

export const ROLE: Direction<Section<'roles'>[number]> = removedOr(
  fields({
    id: unchanged,
    members: fewerWorkloads,
    allow: fields({
      methods: (old, next) => fewer(methodsOf(old), methodsOf(next)),
      scope: addedOr(
        fields({
          trustDomains: addedOr(fewer),
          workloads: addedOr(fewerWorkloads),
          keys: addedOr(fewerKeys),
        }),
      ),
    }),
    description: irrelevant,
  }),
);

export const GROUP: Direction<Section<'groups'>[string]> = fewer;

/** Compares groups by name. `GROUP` compares their members. */
const NAMED_QUORUM: Direction<Section<'governance'>> = (old, next) => {
  const seats = old && next && impliesQuorum(next, old) ? irrelevant : unchanged;
  const table = { ...VOTES, approvals: seats, of: seats, all: seats, any: seats };
  return fields<Section<'governance'>>(table)(old, next);
};

export const GOVERNANCE: Direction<Section<'governance'>> = addedOr(NAMED_QUORUM);

export const LIFECYCLE: Direction<Section<'lifecycle'>[number]> = addedOr(
  fields({
    id: unchanged,
    methods: more,
    'except-methods': irrelevant,
    keys: removedOr(reversed(fewerKeys)),
    quorum: NAMED_QUORUM,
    description: irrelevant,
  }),
);

export const TENANT: Direction<Section<'tenants'>[number]> = removedOr(
  fields({
    id: unchanged,
    prefix: unchanged,
    owners: fewerWorkloads,
    workloads: fewerWorkloads,
    approvers: fewerWorkloads,
    limits: fields({ sessions: lower, rate: lower, keys: lower }),
    description: irrelevant,
  }),
);

export const CLOCK: Direction<Section<'clock'>> = fields({
  maxDoubt: withDefault(DEFAULT_DURATIONS.maxDoubt, lower),
});

/** Weights are relative: a smaller share for one workload is a larger share for the others. */
export const WEIGHTS: Direction<Section<'weights'>> = withDefault([], unchanged);
