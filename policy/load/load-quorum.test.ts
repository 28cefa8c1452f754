import { describe, expect, it } from 'vitest';
import {
  ANNA,
  file,
  GROUPS,
  load,
  NOW,
  PEOPLE,
  policyOf,
  QUORUM,
  RULE,
  refusals,
  SETTLE,
  sshLine,
  warnings,
} from '../../test/fakes/quorum-policy.ts';
import { compilePolicy } from '../decide/compile.ts';
import { explainRequest, explainText } from '../replay/explain.ts';

it('takes a quorum, with what nobody says', () => {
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
  // It crosses to another thread as it is.
  expect(structuredClone(loaded)).toEqual(loaded);
});

it('takes everything that a quorum can say', () => {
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

describe('a quorum that lets pass, or that nobody can fulfil, is refused with its line', () => {
  const solo = { groups: { treasury: ['anna'] } };
  it.each<[string, object, object, object, string]>([
    ['of none', { ...QUORUM, approvals: 0 }, {}, {}, '`rules[0].quorum.approvals` is too small'],
    ['of less than none', { ...QUORUM, approvals: -1 }, {}, {}, 'is too small'],
    ['of half a person', { ...QUORUM, approvals: 0.5 }, {}, {}, '`rules[0].quorum.approvals` '],
    ['of nobody knows how many', { of: 'treasury', within: '1h' }, {}, {}, 'quorum.approvals` is missing'],
    ['of text', { ...QUORUM, approvals: '2' }, {}, {}, 'quorum.approvals` is the text `2`'],
    ['of nothing', { ...QUORUM, approvals: null }, {}, {}, 'quorum.approvals` is empty'],
    ['without anything', {}, {}, {}, 'quorum.approvals` is missing'],
    ['of nobody in particular', { approvals: 2, within: '1h' }, {}, {}, 'must be the name of a group'],
    ['of no groups', { ...QUORUM, of: [] }, {}, {}, '`rules[0].quorum.of` is too small'],
    ['of a group that is not there', { ...QUORUM, of: 'tresury' }, {}, {}, 'did you mean `treasury`?'],
    ['of a group twice', { ...QUORUM, of: ['treasury', 'treasury'] }, {}, {}, 'is listed twice'],
    ['of an empty group', QUORUM, {}, { groups: { treasury: [] } }, '`groups.treasury` is too small'],
    ['without an end', { approvals: 2, of: 'treasury' }, {}, {}, 'quorum.within` is missing'],
    ['of an instant', { ...QUORUM, within: '5s' }, {}, {}, '`5s` is not between 1m and 30d'],
    ['of ages', { ...QUORUM, within: '31d' }, {}, {}, '`31d` is not between 1m and 30d'],
    ['of no use', { ...QUORUM, uses: 0 }, {}, {}, 'quorum.uses` is too small'],
    ['by no method', { ...QUORUM, methods: [] }, {}, {}, 'quorum.methods` is too small'],
    [
      'larger than its group',
      { ...QUORUM, approvals: 4 },
      {},
      {},
      'but there are only 3 distinct approvers in treasury',
    ],
    ['larger than one person', QUORUM, {}, solo, 'but there is only 1 approver in treasury'],
    [
      'larger than its groups, who share people',
      { ...QUORUM, approvals: 4, of: ['treasury', 'seniors'] },
      {},
      { groups: { ...GROUPS, seniors: ['anna', 'ben'] } },
      'but there are only 3 distinct approvers in treasury and seniors',
    ],
    [
      'of keys that nobody has',
      { ...QUORUM, methods: ['webauthn'] },
      {},
      {},
      'no approver in treasury can sign with',
    ],
    [
      'of keys that too few have',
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
    ['with a word that it does not know', { ...QUORUM, aprovals: 1 }, {}, {}, 'unknown field `aprovals`'],
    ['in a deny rule', QUORUM, { effect: 'deny' }, {}, 'a deny rule cannot have `quorum`'],
    [
      'on probation',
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
  ])('%s', (_, quorum, rule, parts, message) => {
    const told = refusals(policyOf(quorum, rule, parts));
    expect(told).toContain(message);
    expect(told).toMatch(/^p\.yaml:[345]:\d+: /);
  });

  it('on a rule that is called what governance is', () => {
    expect(refusals(policyOf(QUORUM, { id: 'governance' }))).toContain(
      'is reserved for the `governance` section',
    );
  });
});

it('is explained in words', () => {
  const policy = compilePolicy(policyOf(QUORUM), { hash: 'sha256:h' });
  const asked = {
    spiffeId: SETTLE,
    key: 'treasury/settlement',
    operation: 'sign',
    algorithm: 'ES256',
    circumstances: {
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
  const { circumstances: _, ...unknown } = asked;
  expect(explainText(explainRequest(policy, unknown))).toContain(
    "the request's content is not known, and it needs 2 approvals of treasury, within 15m",
  );
});

describe('warned about', () => {
  it('a method that nobody has a key for', () => {
    expect(warnings(policyOf({ ...QUORUM, methods: ['jws', 'webauthn'] }))).toEqual([
      expect.stringContaining('no approver in treasury has a key for `webauthn`'),
    ]);
  });
  it('another rule that allows the same without approvals', () => {
    const around = {
      ...RULE,
      id: 'around',
      workloads: ['spiffe://example.org/**'],
      when: 'request.bytes < 10',
    };
    const bytes = file({ approvers: PEOPLE, groups: GROUPS, rules: [{ ...RULE, quorum: QUORUM }, around] });
    expect(warnings(bytes)).toEqual([expect.stringContaining('the rule `around` bypasses the quorum')]);
  });
});

it('refuses a rule on probation beside one with a quorum: it would let everything pass', () => {
  const trial = { ...RULE, id: 'trial', mode: 'observe', until: '2026-12-01T00:00:00Z' };
  const both = (rule: object): Uint8Array =>
    file({
      approvers: PEOPLE,
      groups: GROUPS,
      rules: [{ ...RULE, keys: ['treasury/*'], quorum: QUORUM }, rule],
    });
  expect(refusals(both(trial))).toContain('would bypass the quorum of the rule `settles`');
  expect(refusals(both({ ...trial, keys: ['other/key'] }))).toBe('');
  expect(refusals(both({ ...trial, operations: ['mac'] }))).toBe('');
});

describe('an operation that nobody can be shown', () => {
  it.each(['encrypt', 'decrypt', 'mac', 'generate-data-key'])(
    'is refused for `covers: act`: %s',
    (operation) => {
      const rule = { operations: [operation] };
      expect(refusals(policyOf(QUORUM, rule))).toContain(
        `approvers cannot inspect the content of \`${operation}\` requests`,
      );
      expect(refusals(policyOf({ ...QUORUM, covers: 'rule', uses: 10 }, rule))).toBe('');
    },
  );
});
