import { hash } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import {
  file,
  load,
  PEOPLE,
  policyOf,
  QUORUM,
  RULE,
  refusals,
  SETTLE,
} from '../../test/fakes/approvals/quorum-policy.ts';
import { guardingOnly } from '../../test/fakes/policy/lifecycle-methods.ts';
import { authorityOf } from '../decide/authority.ts';
import { quorumOfRule } from '../decide/rule-quorum.ts';
import { diffPolicyTexts } from '../diff/diff.ts';
import { diffLines } from '../diff/format-diff.ts';
import { describeQuorum } from '../rule/describe-quorum.ts';
import { readPolicyText } from './policy-text.ts';

const GROUPS = { security: ['anna', 'cleo'], engineering: ['ben', 'cleo'], lead: ['cleo'] };
const part = (of: string | string[], approvals = 1) => ({ approvals, of });
const all = (...parts: object[]) => ({ all: parts, within: '1h' });
const TEAMS = all(part('security'), part('engineering'));

const PLACES = {
  settles: (quorum: object) => ({ rules: [{ ...RULE, quorum }] }),
  keys: (quorum: object) => ({ lifecycle: [{ id: 'keys', ...guardingOnly('Admin.CreateKey'), quorum }] }),
  governance: (quorum: object) => ({ governance: quorum }),
};

describe.each(Object.entries(PLACES))('a quorum in %s', (id, place) => {
  const policy = (quorum: object, groups = GROUPS) => file({ approvers: PEOPLE, groups, ...place(quorum) });
  const authority = (bytes: Uint8Array) => authorityOf(load(bytes), id, SETTLE, RULE.keys[0]);
  const diff = (old: Uint8Array, next: Uint8Array) =>
    diffPolicyTexts(readPolicyText(old), readPolicyText(next)).diff;
  const gains = (old: Uint8Array, next: Uint8Array) => {
    const { access, otherGains } = diff(old, next);
    return otherGains.length > 0 || access.some(({ change }) => change === 'gains');
  };
  const MOVED = { ...GROUPS, security: ['cleo'], engineering: ['anna', 'ben', 'cleo'] };

  const any = (...branches: object[]) => ({ any: branches, within: '1h' });
  const EITHER = any(part('engineering', 2), part('lead'));
  const ENGINEER = { ...part('engineering'), within: '1h' };

  it('loads `any` and `wait`, and binds approvals to both', () => {
    const delayed = policy({ ...EITHER, wait: '10m' });
    expect(refusals(delayed)).toBe('');
    expect(describeQuorum(quorumOfRule(load(delayed), id))).toBe(
      'either 2 approvals of engineering, or 1 approval of lead, then a wait of 10m, within 1h',
    );
    const own = authority(policy(EITHER));
    expect(authority(policy(any(...EITHER.any.toReversed())))).toBe(own);
    expect(authority(policy(any(part('engineering'), part('lead'))))).not.toBe(own);
    expect(authority(delayed)).not.toBe(own);
  });

  it.each([
    ['a second team', ENGINEER, TEAMS],
    ['a removed branch', EITHER, any(part('lead'))],
    ['a larger branch', any(part('engineering'), part('lead')), EITHER],
    ['a second team in a branch', ENGINEER, any({ all: TEAMS.all })],
    ['a wait', EITHER, { ...EITHER, wait: '1m' }],
  ])('counts %s as no gain, and the reverse as one', (_change, weak, strong) => {
    expect(gains(policy(weak), policy(strong))).toBe(false);
    expect(gains(policy(strong), policy(weak))).toBe(true);
  });

  it('loads', () => {
    expect(refusals(policy(TEAMS))).toBe('');
    expect(describeQuorum(quorumOfRule(load(policy(TEAMS)), id))).toBe(
      '1 approval of security and 1 approval of engineering, within 1h',
    );
  });

  it.each([
    ['`all` replaces `approvals`', { ...TEAMS, approvals: 2 }],
    ['`all` replaces `of`', { ...TEAMS, of: 'security' }],
    ['`any` replaces `all`', { ...EITHER, ...TEAMS }],
    ['any` is too small', any()],
    ['`any`', any({ any: EITHER.any })],
    ['`any[0].of` is missing', any({ approvals: 1 })],
    ['only 1 approver in lead', any(part('security'), part('lead', 2))],
    ['`any` names 33 groups', any(part(Array(32).fill('lead')), part('engineering'))],
    ['not shorter than `within`', { ...TEAMS, wait: '60m' }],
    ['whole number of seconds', { ...TEAMS, wait: '1500ms' }],
    ['all` is too small', all()],
    ['did you mean `security`?', all(part('securty'), part('engineering'))],
    ['there is only 1 approver in lead', all(part('security'), part('lead', 2))],
    ['can fill only 3 of the seats', all(part('security', 2), part('engineering', 2))],
    ['can fill only 2 of the seats', all(part('lead'), part('lead'), part('security'))],
    ['can sign with webauthn', { ...TEAMS, methods: ['webauthn'] }],
    ['at most 64', all(part('security', 64), part('engineering'))],
    ['at most 32', all(part(Array(32).fill('lead')), part('engineering'))],
  ])('is refused with "%s"', (message, quorum) => {
    expect(refusals(policy(quorum))).toContain(message);
  });

  it("binds approvals to the parts and their groups' members, but not to their order", () => {
    const own = authority(policy(TEAMS));
    expect(authority(policy(all(part('engineering'), part('security'))))).toBe(own);
    expect(authority(policy({ ...part(['security', 'engineering'], 2), within: '1h' }))).not.toBe(own);
    expect(authority(policy(TEAMS, MOVED))).not.toBe(own);
  });

  it.each([
    ['a threshold over the same groups', { ...part(['security', 'engineering'], 2), within: '1h' }, TEAMS],
    ['one part fewer', all(part('security')), all(part('security'), part(['security']))],
    ['a lower count', TEAMS, all(part('security', 2), part('engineering'))],
    ['a wider part', all(part('security'), part(['engineering', 'security'])), TEAMS],
  ])('the diff calls %s a gain, and the reverse none', (_, wide, narrow) => {
    expect(gains(policy(narrow), policy(wide))).toBe(true);
    expect(gains(policy(wide), policy(narrow))).toBe(false);
  });

  it('the diff calls moving a seat or a person to another group a gain', () => {
    const [old, next] = [1, 2].map((count) => all(part('security', count), part('engineering', 3 - count)));
    expect(gains(policy(old), policy(next))).toBe(true);
    expect(gains(policy(TEAMS), policy(TEAMS, MOVED))).toBe(true);
  });

  it('the diff describes the parts in words', () => {
    expect(diffLines(diff(policy(all(part('security'))), policy(TEAMS))).join('\n')).toContain(
      '1 approval of security and 1 approval of engineering',
    );
  });
});

it('refuses an `all` that needs the vote of its only requester', () => {
  const approvers = PEOPLE.with(2, { ...PEOPLE[2], spiffeId: SETTLE });
  expect(
    refusals(policyOf(all(part('lead'), part('security')), {}, { approvers, groups: GROUPS })),
  ).toContain(
    'cannot get 1 approval of lead and 1 approval of security: approvers cannot approve their own requests',
  );
});

it('keeps the authorities of thresholds, which stored approvals contain', () => {
  const loaded = load(policyOf(QUORUM, {}, { ...PLACES.keys(QUORUM), ...PLACES.governance(QUORUM) }));
  const texts = Object.keys(PLACES).map((id) => authorityOf(loaded, id, SETTLE, RULE.keys[0]));
  expect(hash('sha256', texts.join())).toBe(
    '47f9b30f059311d753c65b3d74357aeda8a905e22f405f934b0bec2b403a5988',
  );
});
