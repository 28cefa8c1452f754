import { describe, expect, it } from 'vitest';
import {
  ANNA,
  GROUPS,
  load,
  NOW,
  PEOPLE,
  policyOf,
  QUORUM,
  refusals,
  SETTLE,
  sshLine,
  warnings,
} from '../../test/fakes/approvals/quorum-policy.ts';
import { compilePolicy } from '../decide/compile.ts';
import { explainRequest, explainText } from '../replay/explain.ts';

it('loads a quorum with its defaults', () => {
  const loaded = load(policyOf(QUORUM));
  expect(loaded.issues).toEqual([]);
  expect(loaded.warnings).toEqual([]);
  expect(loaded.rules[0]?.dynamic?.quorum).toEqual({
    approvals: 2,
    groups: ['treasury'],
    withinMs: 900_000,
    uses: 1,
    methods: ['sshsig', 'jws', 'webauthn'],
    blind: false,
    withoutPresence: false,
    covers: 'act',
    emergency: false,
  });
  // The loaded policy must survive transfer to another thread.
  expect(structuredClone(loaded)).toEqual(loaded);
});

it('loads every quorum option', () => {
  const quorum = {
    approvals: 1,
    of: ['treasury', 'seniors'],
    within: '4h',
    uses: 50,
    methods: ['jws'],
    blind: true,
    presence: 'none',
    covers: 'rule',
    emergency: true,
  };
  const loaded = load(policyOf(quorum, {}, { groups: { ...GROUPS, seniors: ['cleo'] } }));
  expect(loaded.issues).toEqual([]);
  expect(loaded.rules[0]?.dynamic?.quorum).toEqual({
    approvals: 1,
    groups: ['treasury', 'seniors'],
    withinMs: 14_400_000,
    uses: 50,
    methods: ['jws'],
    blind: true,
    withoutPresence: true,
    covers: 'rule',
    emergency: true,
  });
});

describe('invalid or unsatisfiable quorums', () => {
  const solo = { groups: { treasury: ['anna'] } };
  it.each<[string, object, object, object, string]>([
    ['with zero approvals', { ...QUORUM, approvals: 0 }, {}, {}, '`rules[0].quorum.approvals` is too small'],
    ['with a negative count', { ...QUORUM, approvals: -1 }, {}, {}, 'is too small'],
    ['with a fractional count', { ...QUORUM, approvals: 0.5 }, {}, {}, '`rules[0].quorum.approvals` '],
    ['without a count', { of: 'treasury', within: '1h' }, {}, {}, 'quorum.approvals` is missing'],
    ['with a quoted count', { ...QUORUM, approvals: '2' }, {}, {}, 'quorum.approvals` is the text `2`'],
    ['with a null count', { ...QUORUM, approvals: null }, {}, {}, 'quorum.approvals` is empty'],
    ['with no fields', {}, {}, {}, 'quorum.within` is missing'],
    ['without `of`', { approvals: 2, within: '1h' }, {}, {}, 'quorum.of` is missing'],
    ['with an empty group list', { ...QUORUM, of: [] }, {}, {}, '`rules[0].quorum.of` is too small'],
    ['with an unknown group', { ...QUORUM, of: 'tresury' }, {}, {}, 'did you mean `treasury`?'],
    ['with a duplicate group', { ...QUORUM, of: ['treasury', 'treasury'] }, {}, {}, 'is listed twice'],
    ['with an empty group', QUORUM, {}, { groups: { treasury: [] } }, '`groups.treasury` is too small'],
    ['without `within`', { approvals: 2, of: 'treasury' }, {}, {}, 'quorum.within` is missing'],
    ['with `within` under 1m', { ...QUORUM, within: '5s' }, {}, {}, '`5s` is not between 1m and 30d'],
    ['with `within` over 30d', { ...QUORUM, within: '31d' }, {}, {}, '`31d` is not between 1m and 30d'],
    ['with zero uses', { ...QUORUM, uses: 0 }, {}, {}, 'quorum.uses` is too small'],
    ['with no methods', { ...QUORUM, methods: [] }, {}, {}, 'quorum.methods` is too small'],
    [
      'larger than its group',
      { ...QUORUM, approvals: 4 },
      {},
      {},
      'but there are only 3 distinct approvers in treasury',
    ],
    ['larger than a one-person group', QUORUM, {}, solo, 'but there is only 1 approver in treasury'],
    [
      'larger than the union of its groups',
      { ...QUORUM, approvals: 4, of: ['treasury', 'seniors'] },
      {},
      { groups: { ...GROUPS, seniors: ['anna', 'ben'] } },
      'but there are only 3 distinct approvers in treasury and seniors',
    ],
    [
      'with a method that no approver can use',
      { ...QUORUM, methods: ['webauthn'] },
      {},
      {},
      'no approver in treasury can sign with',
    ],
    [
      'with methods that too few approvers can use',
      { ...QUORUM, methods: ['sshsig', 'webauthn'] },
      {},
      {
        approvers: [
          { id: 'anna', keys: [{ method: 'sshsig', publicKey: sshLine(ANNA) }] },
          ...PEOPLE.slice(1),
        ],
      },
      'only 1 in treasury can sign with sshsig, webauthn',
    ],
    ['with an unknown field', { ...QUORUM, aprovals: 1 }, {}, {}, 'unknown field `aprovals`'],
    ['in a deny rule', QUORUM, { effect: 'deny' }, {}, 'a deny rule cannot have `quorum`'],
    [
      'with `mode: observe`',
      QUORUM,
      { mode: 'observe', until: '2026-12-01T00:00:00Z' },
      {},
      '`quorum` cannot be used with `mode: observe`',
    ],
    [
      'for random bytes',
      QUORUM,
      { operations: ['random'], keys: undefined },
      {},
      '`random` cannot require approval',
    ],
    ['for verification', QUORUM, { operations: ['sign', 'verify'] }, {}, '`verify` cannot require approval'],
    [
      'for verification of MACs',
      QUORUM,
      { operations: ['verify-mac'] },
      {},
      '`verify-mac` cannot require approval',
    ],
  ])(
    'rejects a policy that has a quorum %s, and reports the line number',
    (_, quorum, rule, parts, message) => {
      const told = refusals(policyOf(quorum, rule, parts));
      expect(told).toContain(message);
      expect(told).toMatch(/^p\.yaml:[345]:\d+: /);
    },
  );

  it('rejects the reserved rule id `governance`', () => {
    expect(refusals(policyOf(QUORUM, { id: 'governance' }))).toContain(
      'is reserved for the `governance` section',
    );
  });
});

it('explains the approvals that a request needs', () => {
  const policy = compilePolicy(policyOf(QUORUM), { hash: 'sha256:h' });
  const asked = {
    spiffeId: SETTLE,
    key: 'treasury/settlement',
    operation: 'sign',
    algorithm: 'ES256',
    decisionInputs: {
      now: NOW,
      clockDoubtMs: 0,
      bytes: 10,
      content: 'message',
      version: 0,
      evidence: ['x509-svid'],
      peerAddress: '',
    },
  } as const;
  expect(explainText(explainRequest(policy, asked))).toBe(
    'pending, by the rule settles: needs 2 approvals of treasury, within 15m\npolicy sha256:h\n  allow settles  matches: needs 2 approvals of treasury, within 15m\n',
  );
  const { decisionInputs: _, ...unknown } = asked;
  expect(explainText(explainRequest(policy, unknown))).toContain(
    "the request's content is not known, and it needs 2 approvals of treasury, within 15m",
  );
});

describe('quorum warnings', () => {
  it('warns about a method for which no approver has a key', () => {
    expect(warnings(policyOf({ ...QUORUM, methods: ['jws', 'webauthn'] }))).toEqual([
      expect.stringContaining('no approver in treasury has a key for `webauthn`'),
    ]);
  });
});

describe('operations whose content approvers cannot inspect', () => {
  it.each(['encrypt', 'decrypt', 'mac', 'generate-data-key'])(
    'accepts a quorum for %s only if it approves use of the rule (`covers: rule`) instead of a single request',
    (operation) => {
      const rule = { operations: [operation] };
      expect(refusals(policyOf(QUORUM, rule))).toContain(
        `approvers cannot inspect the content of \`${operation}\` requests`,
      );
      expect(refusals(policyOf({ ...QUORUM, covers: 'rule', uses: 10 }, rule))).toBe('');
    },
  );
});

it.each([
  [{ uses: 2 }, ['sign']],
  [{ blind: true }, ['sign']],
  [{}, ['sign', 'sign-jwt']],
])('rejects `covers: manifest` with %j for the operations %j', (terms, operations) => {
  const policy = policyOf({ ...QUORUM, covers: 'manifest', ...terms }, { operations });
  expect(refusals(policy)).toContain('allows one `sign` for each listed file');
});
