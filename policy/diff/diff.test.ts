import { describe, expect, test } from 'vitest';
import { guardingOnly } from '../../test/fakes/policy/lifecycle-methods.ts';
import { diffPolicies } from './diff.ts';
import { diffLines } from './format-diff.ts';

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);

const file = (rules: readonly object[], more: object = {}): Uint8Array =>
  bytes(JSON.stringify({ version: 1, rules, ...more }));

function lines(before: Uint8Array, after: Uint8Array): string[] {
  const result = diffPolicies(before, after);
  if (!result.ok) throw new Error(JSON.stringify(result.issues));
  return diffLines({ ...result.diff, voids: [] });
}

const SIGNS = {
  id: 'signs',
  workloads: ['spiffe://example.org/ns/payments/sa/*'],
  keys: ['payments/jwt'],
  operations: ['sign'],
  algorithms: ['ES256'],
};

const wider = (key: string, rule: string, terms: string): string =>
  `spiffe://example.org/ns/payments/sa/* gains wider sign with ${key} (ES256), by ${rule}: the change to ${terms} may allow more`;

describe('diffLines', () => {
  test('reports no difference for reordered rules and operations', () => {
    const other = { ...SIGNS, id: 'other', operations: ['sign', 'verify'] };
    expect(lines(file([SIGNS, other]), file([{ ...other, operations: ['verify', 'sign'] }, SIGNS]))).toEqual([
      'no difference',
    ]);
  });

  test('lists changed rules and fields, and the access gained or lost', () => {
    const before = file([SIGNS, { ...SIGNS, id: 'old', workloads: ['spiffe://example.org/legacy'] }]);
    const after = file([
      { ...SIGNS, algorithms: ['ES256', 'ES384'], description: 'more' },
      { ...SIGNS, id: 'random', keys: undefined, algorithms: undefined, operations: ['random'] },
    ]);
    expect(lines(before, after)).toEqual([
      'spiffe://example.org/ns/payments/sa/* gains sign with payments/jwt (ES384), by signs',
      'spiffe://example.org/ns/payments/sa/* gains random, by random',
      'rule signs changed',
      '  algorithms: adds "ES384"',
      '  description: "more"',
      'rule old removed',
      'rule random added',
      '  workloads: ["spiffe://example.org/ns/payments/sa/*"]',
      '  operations: ["random"]',
      'spiffe://example.org/legacy loses sign with payments/jwt (ES256): no rule allows it',
    ]);
  });

  test('reports access lost to a new deny rule', () => {
    const deny = {
      id: 'frozen',
      effect: 'deny',
      workloads: ['spiffe://example.org/**'],
      keys: ['payments/**'],
      operations: ['sign'],
    };
    expect(lines(file([SIGNS]), file([SIGNS, deny])).slice(-1)).toEqual([
      'spiffe://example.org/ns/payments/sa/* loses sign with payments/jwt (ES256): denied by frozen',
    ]);
  });

  test.each([
    ['narrowed to another key', { keys: ['payments/other'] }],
    ['replaced by an untyped one', { operations: ['verify'] }],
    ['turned into a deny rule', { effect: 'deny' }],
  ])('reports raw signing as a gain if the last typed rule is %s', (_what, edit) => {
    const mints = {
      id: 'm',
      workloads: ['spiffe://example.org/m'],
      keys: ['payments/*'],
      operations: ['sign-jwt'],
    };
    expect(lines(file([SIGNS, mints]), file([SIGNS, { ...mints, ...edit }]))).toContainEqual(
      expect.stringMatching(/gains sign with payments\/jwt .*raw signing is no longer refused/),
    );
  });

  test('reports that a typed-signing rule removes raw signing from other workloads', () => {
    const mints = {
      id: 'mints',
      workloads: ['spiffe://example.org/mint'],
      keys: ['payments/*'],
      operations: ['sign-jwt'],
      algorithms: ['ES256'],
    };
    const other = { ...SIGNS, id: 'other', workloads: ['spiffe://example.org/other'], keys: ['payments/**'] };
    const elsewhere = { ...SIGNS, id: 'elsewhere', keys: ['billing/jwt'] };
    const taken =
      ': mints makes that a key for typed signing, which signs bare bytes only where it was made with --raw-signing';
    expect(
      lines(file([SIGNS, other, elsewhere]), file([SIGNS, other, elsewhere, mints])).toSpliced(1, 5),
    ).toEqual([
      'spiffe://example.org/mint gains sign-jwt with payments/* (ES256), by mints',
      `spiffe://example.org/ns/payments/sa/* loses sign with payments/jwt (ES256)${taken}`,
      `spiffe://example.org/other loses sign with payments/* (ES256)${taken}`,
    ]);
    expect(lines(file([SIGNS, mints]), file([SIGNS]))).toEqual([
      'spiffe://example.org/ns/payments/sa/* gains sign with payments/jwt (ES256), by signs: raw signing is no longer refused, because no typed signing rule remains, unless the key has made a typed signature',
      'rule mints removed',
      'spiffe://example.org/mint loses sign-jwt with payments/* (ES256): no rule allows it',
    ]);
  });

  test('reports no access change when a redundant rule is removed', () => {
    const wide = { ...SIGNS, id: 'wide', workloads: ['spiffe://example.org/**'] };
    expect(lines(file([SIGNS, wide]), file([wide]))).toEqual([
      'rule signs removed',
      'nobody gains or loses anything',
    ]);
  });

  test('reports role changes', () => {
    const role = { id: 'auditors', members: ['spiffe://example.org/a'], allow: { methods: ['Audit.*'] } };
    const now = { ...role, allow: { methods: ['Audit.*', 'Admin.GetStatus'] } };
    expect(lines(file([], { roles: [role] }), file([], { roles: [now] }))).toEqual([
      '[new power] the role auditors changed: it now allows Admin.GetStatus; so spiffe://example.org/a can call Admin.GetStatus for every key',
      'role auditors changed',
      '  allow.methods: adds "Admin.GetStatus"',
    ]);
  });

  test('reports the rules affected by a calendar change', () => {
    const windowed = (id: string, except: string) => ({
      ...SIGNS,
      id,
      keys: [`payments/${id}`],
      windows: [{ days: 'mon-fri', from: '08:00', to: '18:00', zone: 'Europe/Berlin', except: [except] }],
    });
    const rules = [windowed('one', 'freeze'), windowed('two', 'holidays')];
    const calendars = { holidays: ['2026-12-25'], freeze: ['2026-12-24'] };
    const later = { ...calendars, freeze: ['2026-12-31'] };
    expect(lines(file(rules, { calendars }), file(rules, { calendars: later }))).toEqual([
      wider('payments/one', 'one', 'windows'),
      'calendar freeze changed',
      '  entries: adds "2026-12-31"',
      '  entries: drops "2026-12-24"',
    ]);
  });

  test('reports added and removed conditions', () => {
    const when = { ...SIGNS, when: 'request.bytes < 100' };
    expect(lines(file([SIGNS]), file([when])).slice(-1)).toEqual([
      'spiffe://example.org/ns/payments/sa/* keeps sign with payments/jwt (ES256), by signs, under other conditions',
    ]);
    expect(lines(file([when]), file([SIGNS]))[0]).toBe(wider('payments/jwt', 'signs', 'when'));
  });

  describe('approval changes', () => {
    const X = ['11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo', '8cX41WaGXcaVRbp4OU-ue2sWEOvCxRPfvsVB1ZDwVlg'];
    const key = (i: number) => ({
      method: 'jws',
      publicKey: JSON.stringify({ kty: 'OKP', crv: 'Ed25519', x: X[i] }),
    });
    const people = {
      approvers: [
        { id: 'anna', spiffeId: 'none', keys: [key(0)] },
        { id: 'ben', spiffeId: 'none', keys: [key(1)] },
      ],
      groups: { treasury: ['anna', 'ben'], others: ['ben'] },
    };
    const settles = { ...SIGNS, quorum: { approvals: 2, of: 'treasury', within: '15m' } };
    const other = {
      ...SIGNS,
      id: 'other',
      keys: ['payments/other'],
      quorum: { approvals: 1, of: 'others', within: '15m' },
    };

    test('reports a changed or removed quorum', () => {
      const looser = { ...settles, quorum: { ...settles.quorum, approvals: 1, blind: true } };
      expect(lines(file([settles], people), file([looser], people))).toEqual([
        '[danger: weaker control] the rule signs changed: it now needs 1 approval of treasury, within 15m, blind true, instead of 2 approvals of treasury, within 15m; anna and ben can approve sign with payments/jwt under the rule signs',
        wider('payments/jwt', 'signs', 'quorum.approvals, quorum.blind'),
        'rule signs changed',
        '  quorum: 2 approvals of treasury becomes 1 approval of treasury',
        '  quorum.blind: true',
      ]);
      expect(lines(file([settles], people), file([SIGNS], people))).toEqual([
        '[danger: weaker control] the rule signs changed: it no longer needs approval',
        wider('payments/jwt', 'signs', 'quorum').replace(', by', ' without approval, by'),
        'rule signs changed',
        '  quorum: no longer given, was 2 approvals of treasury, within 15m',
      ]);
    });

    test('says "without approval" only if a rule without a quorum takes over requests that needed one', () => {
      const free = (to: string) => ({ ...SIGNS, id: 'free', windows: [{ zone: 'UTC', from: '08:00', to }] });
      const gain = (before: object[], after: object[]) =>
        lines(file(before, people), file(after, people)).find((line) => line.includes(' gains '));
      const beside = (strict: object, to: string) => [
        { ...strict, alternatives: ['free'] },
        { ...free(to), alternatives: [settles.id] },
      ];
      const longer = { ...settles, quorum: { ...settles.quorum, within: '1h' } };
      expect(gain([settles], beside(settles, '17:00'))).toContain('without approval');
      expect(gain(beside(settles, '17:00'), beside(settles, '18:00'))).toContain('without approval');
      expect(gain(beside(settles, '18:00'), beside(longer, '17:00'))).not.toContain('without approval');
      expect(gain([free('17:00')], [free('18:00')])).not.toContain('without approval');
    });

    test('says that the methods of a removed lifecycle rule run without approval', () => {
      const lifecycle = [{ id: 'new-keys', ...guardingOnly('Admin.CreateKey'), quorum: settles.quorum }];
      expect(lines(file([], { ...people, lifecycle }), file([], people))[1]).toContain('without approval');
    });

    test('reports group membership changes and the affected rules', () => {
      const moved = { ...people, groups: { treasury: ['ben', 'anna'], others: ['anna'] } };
      expect(lines(file([settles, other], people), file([settles, other], moved))).toEqual([
        "[new power] anna joined the approvers' group others, and so can approve sign with payments/other under the rule other",
        wider('payments/other', 'other', 'quorum.of.anna'),
        'group others changed',
        '  gains anna',
        '  loses ben',
      ]);
    });

    test('reports changes to an approver’s keys', () => {
      const [anna, ben] = people.approvers;
      const rotated = {
        ...people,
        approvers: [
          { ...anna, keys: [key(1)] },
          { ...ben, keys: [key(0)] },
        ],
      };
      expect(lines(file([settles, other], people), file([settles, other], rotated))).toEqual([
        expect.stringMatching(/new key of anna can approve sign with payments\/jwt under the rule signs$/),
        expect.stringMatching(/new key of ben can approve .* rule signs; .* rule other$/),
        wider('payments/jwt', 'signs', 'quorum.of.anna.keys, quorum.of.ben.keys'),
        wider('payments/other', 'other', 'quorum.of.ben.keys'),
        'approver anna changed',
        `  gains the key ${JSON.stringify(key(1))}`,
        `  loses the key ${JSON.stringify(key(0))}`,
        '  open approvals lose the votes made with a removed key, and keep the others',
        'approver ben changed',
        `  gains the key ${JSON.stringify(key(0))}`,
        `  loses the key ${JSON.stringify(key(1))}`,
        '  open approvals lose the votes made with a removed key, and keep the others',
      ]);
    });

    test('explains the effect of adding or removing governance', () => {
      const governed = { ...people, governance: { approvals: 2, of: 'treasury', within: '1d' } };
      expect(lines(file([], people), file([], governed))).toEqual([
        '[danger: power over the policy] a change of the policy now needs 2 approvals of treasury, within 1d; anna and ben can approve policy changes',
        'governance added: from then on a changed file alone changes nothing',
        '  governance: 2 approvals of treasury, within 1d',
      ]);
      expect(lines(file([], governed), file([], people))[1]).toBe(
        'governance removed: from then on whoever can write the policy file changes the policy, and nobody has to agree',
      );
    });
  });

  test('returns the errors of an invalid policy file', () => {
    expect(diffPolicies(file([]), bytes('version: 2\n'), { after: { file: 'new.yaml' } })).toMatchObject({
      ok: false,
      issues: [{ file: 'new.yaml', line: 1 }],
    });
  });
});
