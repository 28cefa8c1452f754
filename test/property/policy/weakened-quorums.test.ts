// @module-tag heavy

/**
 * Lets one operator make every change that needs no votes, in generated sequences. After each, the evaluator must serve
 * no request for a guarded key that the first policy refused to the same people.
 */

import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { compileLoadedPolicy } from '../../../policy/decide/compile.ts';
import { requiredApprovalRules } from '../../../policy/decide/rule-quorum.ts';
import type { KeyUseQuery, PolicySet } from '../../../policy/decision.ts';
import { weakenedQuorums } from '../../../policy/diff/weakened-quorums.ts';
import { type PolicyText, readPolicyText } from '../../../policy/load/policy-text.ts';
import type { Quorum } from '../../../policy/quorum.ts';
import { seatsMet } from '../../../policy/rule/seats.ts';
import { LIFECYCLE_METHODS } from '../../../policy/schema/quorum-schema.ts';
import { ANNA, BEN, CLEO, DAN, NOW, person } from '../../fakes/approvals/quorum-policy.ts';
import { id, withTenants } from '../../fakes/policy/tenant-policy.ts';

const RUNS = 40;
const STEPS = 50;
const PICKS_PER_STEP = 12;

type Pick = <T>(values: readonly T[]) => T;
type Item = { id: string; [field: string]: unknown };

interface Draft {
  approvers: Item[];
  groups: Record<string, string[]>;
  lifecycle: Item[];
  rules: Item[];
}

const API = id('shop/api');
const JOB = id('shop/job');
const KEYS = ['shop/release', 'shop/nightly'];
const SOON = '2026-12-01T00:00:00Z';
const TIMES = [NOW, Date.parse('2026-12-02T22:00:00Z')];
const OPERATIONS = ['sign', 'sign-dsse', 'decrypt', 'decrypt-raw'] as const;
const METHODS = ['CreateKey', 'ImportKey', 'RotateKey', 'DestroyKeyVersion'].map((name) => `Admin.${name}`);
const BASE = { approvals: 2, of: 'team', within: '1h', uses: 2, covers: 'rule' };
const NO_SEATS = { approvals: undefined, of: undefined };
const PARTS = ['team', 'others'].map((of) => ({ approvals: 1, of }));
const VOTES = [
  {},
  { approvals: 1 },
  { approvals: 3 },
  { approvals: 1, of: 'others' },
  { ...NO_SEATS, all: PARTS },
  { ...NO_SEATS, any: PARTS },
  { within: '5m' },
  { within: '1d' },
  { wait: '1m' },
].map((more) => ({ approvals: 2, of: 'team', within: '1h', ...more }));
const USES = [{ uses: 1 }, { uses: 3 }, { covers: 'act' }, { blind: true }, { emergency: true }];
const FIELDS = {
  workloads: [[API], [JOB], [API, JOB], [id('shop/*')]],
  keys: [[KEYS[0]], [KEYS[1]], KEYS, ['shop/**'], ['shop/other']],
  operations: [...OPERATIONS.map((one) => [one]), ['sign', 'decrypt'], ['verify']],
  quorum: [undefined, ...[...VOTES, ...USES].map((more) => ({ ...BASE, ...more }))],
  when: [undefined, 'request.bytes < 50'],
  windows: [undefined, [{ zone: 'UTC', from: '08:00', to: '18:00' }]],
  'not-after': [undefined, SOON],
  'not-before': [undefined, SOON],
};

const firstDraft = (): Draft => ({
  approvers: Object.entries({ anna: ANNA, ben: BEN, cleo: CLEO, dan: DAN }).map(
    ([name, key]) =>
      person(name, key, { spiffeId: 'none', alsoRequestsAs: name === 'anna' ? [API] : undefined }) as Item,
  ),
  groups: { team: ['anna', 'ben', 'cleo'], others: ['dan'] },
  lifecycle: [{ id: 'keys', methods: [METHODS[0], METHODS[3]], keys: KEYS, quorum: VOTES[0] }],
  rules: [
    { id: 'release', workloads: [API, JOB], keys: KEYS, operations: ['sign', 'decrypt'], quorum: BASE },
  ],
});

function edit(draft: Draft, pick: Pick, newId: string): void {
  const choose = (...names: string[]) => Object.fromEntries(names.map((name) => [name, pick(FIELDS[name])]));
  const term = () => choose(pick(Object.keys(FIELDS)));
  const newRule = (more: object) => ({ id: newId, ...choose('workloads', 'keys', 'operations'), ...more });
  const rule = pick(draft.rules);
  const guard = pick(draft.lifecycle);
  const group = pick(Object.values(draft.groups));
  const approver = pick(draft.approvers);
  const edits = [
    () => Object.assign(rule, term()),
    () => Object.assign(rule, term()),
    () => Object.assign(draft.rules[0], term()),
    () => Object.assign(rule, { id: newId }),
    () => Object.assign(rule, { alternatives: [pick(draft.rules).id] }),
    () => Object.assign(rule, pick([{ emergency: true }, { 'except-emergency': true }])),
    () => draft.rules.splice(draft.rules.indexOf(rule), 1),
    () => draft.rules.push({ ...rule, id: newId, ...term() }),
    () => draft.rules.push(newRule(term())),
    () => draft.rules.push(newRule({ id: `shop.${newId}` })),
    () => draft.rules.push(newRule({ mode: 'observe', until: SOON })),
    () => draft.rules.push(newRule({ effect: 'deny', operations: ['all'] })),
    () => group.push(approver.id),
    () => group.pop(),
    () => Object.assign(approver, { alsoRequestsAs: pick([undefined, [JOB]]) }),
    () => {
      const other = pick(draft.approvers);
      [approver.keys, other.keys] = [other.keys, approver.keys];
    },
    () => Object.assign(guard, pick([{ id: newId }, { quorum: pick(VOTES) }, choose('keys')])),
    () => Object.assign(guard, { methods: [...new Set([pick(METHODS), pick(METHODS), pick(METHODS)])] }),
    () =>
      draft.lifecycle.push({ id: newId, methods: [pick(METHODS)], quorum: pick(VOTES), ...choose('keys') }),
    () => draft.lifecycle.splice(draft.lifecycle.indexOf(guard), 1),
  ];
  pick(edits)();
}

/** Accepts findings, such as overlapping rules, so that the operator has more edits than a broker leaves them. */
function read(draft: Draft): PolicyText {
  const { shop = [], platform = [] } = Object.groupBy(draft.rules, (rule) =>
    rule.id.startsWith('shop.') ? 'shop' : 'platform',
  );
  const bytes = withTenants({ platform: { ...draft, rules: platform }, shop: { rules: shop } });
  return readPolicyText(bytes, { isInForce: true, now: NOW });
}

/** Every set of private keys that may be willing to vote. */
const COALITIONS = Array.from({ length: 16 }, (_, bits) =>
  [ANNA, BEN, CLEO, DAN].filter((_key, i) => bits & (1 << i)),
);

/** What a quorum may refuse although its votes are there. */
const STRAINS: Record<string, (quorum: Quorum) => boolean> = {
  none: () => true,
  late: ({ withinMs }) => withinMs > 3_600_000,
  early: ({ waitMs }) => waitMs === undefined,
  thirdUse: ({ uses }) => uses > 2,
  otherContent: ({ covers }) => covers === 'rule',
};

/** Names each way in which the quorum can be met. */
function waysToMeet(policy: PolicySet, quorum: Quorum | undefined, requester: string): string[] {
  const strains = Object.keys(STRAINS).filter((name) => quorum === undefined || STRAINS[name](quorum));
  return COALITIONS.flatMap((coalition, i) => {
    const voters = [...policy.approvers.values()]
      .filter(({ keys }) => coalition.some((key) => JSON.parse(key).x === JSON.parse(keys[0].publicKey).x))
      .filter((voter) => !policy.isOwnRequest(voter.id, requester))
      .map((voter) => voter.id);
    if (quorum !== undefined && !seatsMet(quorum, voters, policy)) return [];
    return strains.map((strain) => `voters ${i}, strain ${strain}`);
  });
}

const REQUESTS: KeyUseQuery[] = [API, JOB].flatMap((spiffeId) =>
  KEYS.flatMap((key) =>
    OPERATIONS.flatMap((operation) =>
      TIMES.flatMap((now) =>
        [10, 100].flatMap((bytes) =>
          (operation === 'sign' ? ['message', 'digest'] : ['ciphertext']).map((content) => ({
            spiffeId,
            key,
            operation,
            algorithm: operation.startsWith('sign') ? 'ES256' : 'RSA-OAEP-256',
            decisionInputs: {
              now,
              clockDoubtMs: 0,
              bytes,
              content,
              version: 0,
              evidence: [],
              isEmergency: bytes === 10,
            },
          })),
        ),
      ),
    ),
  ),
);

/** Names everything that can be done with the guarded keys, with the votes that it takes. Freezes need none. */
function powersUnder({ loaded }: PolicyText): Set<string> {
  const policy = compileLoadedPolicy(loaded, '');
  const known = new Map<string, string[]>();
  const ways = (quorum: Quorum | undefined, requester: string): string[] =>
    known.getOrInsertComputed(JSON.stringify([quorum, requester]), () =>
      waysToMeet(policy, quorum, requester),
    );
  const powers = new Set<string>();
  for (const frozenRules of [new Set<string>(), new Set(policy.quorums.map(({ rule }) => rule))]) {
    for (const [i, query] of REQUESTS.entries()) {
      const decision = policy.decide({ ...query, frozenRules });
      if (decision.effect === 'deny') continue;
      for (const { quorum } of decision.alternatives ?? [{ quorum: undefined }]) {
        for (const way of ways(quorum, query.spiffeId)) powers.add(`request ${i}, ${way}`);
      }
    }
  }
  for (const key of KEYS) {
    for (const method of LIFECYCLE_METHODS) {
      const [guard, other] = requiredApprovalRules(policy, method, key);
      if (other !== undefined) continue;
      for (const way of ways(guard?.quorum, id('operator'))) powers.add(`${method} ${key}, ${way}`);
    }
  }
  return powers;
}

test('no sequence of changes without votes gives anybody more power over a guarded key', async () => {
  const seen = { free: 0, needsVotes: 0, restricts: 0 };
  const original = powersUnder(read(firstDraft()));
  const choices = fc.array(fc.nat(), { minLength: STEPS * PICKS_PER_STEP });
  const property = fc.property(fc.noShrink(fc.noBias(choices)), (numbers) => {
    const unused = numbers.values();
    const pick: Pick = (values) => values[unused.next().value % values.length];
    let draft = firstDraft();
    let active = read(draft);
    for (let step = 0; step < STEPS; step++) {
      const edited = structuredClone(draft);
      edit(edited, pick, `${pick(['a', 'z'])}${step}`);
      const next = read(edited);
      if (next.loaded.issues.length > 0) continue;
      if (weakenedQuorums(active, next, NOW).length > 0) {
        seen.needsVotes++;
        continue;
      }
      seen.free++;
      const powers = powersUnder(next);
      if (powers.size < original.size) seen.restricts++;
      const gained = [...powers.difference(original)].slice(0, 3);
      expect(gained, `${JSON.stringify(draft)}\nbecame\n${JSON.stringify(edited)}`).toEqual([]);
      draft = edited;
      active = next;
    }
  });
  await fc.assert(property, { numRuns: RUNS });
  // Neither asking for votes always nor a generator of harmless edits may pass.
  for (const [kind, count] of Object.entries(seen)) expect(count, kind).toBeGreaterThan((RUNS * STEPS) / 10);
});
