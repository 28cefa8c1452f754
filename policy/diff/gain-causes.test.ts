import { describe, expect, it } from 'vitest';
import { ANNA, person } from '../../test/fakes/approvals/quorum-policy.ts';
import { readPolicyText } from '../load/policy-text.ts';
import { diffPolicyTexts } from './diff.ts';
import { gainsOf } from './gains.ts';

const W = 'spiffe://example.org/w';
const limit = (max: number) => ({ limits: [{ max, per: '1d', by: 'key' }] });
const quorum = (within = '1h') => ({ quorum: { approvals: 1, of: 'security', within } });

function policy(terms: readonly object[]) {
  const rules = terms.map((one) => ({ workloads: [W], keys: ['k'], operations: ['sign'], ...one }));
  const document = { version: 1, approvers: [person('anna', ANNA)], groups: { security: ['anna'] }, rules };
  return readPolicyText(Buffer.from(JSON.stringify(document)), { isInForce: true });
}

function gains(before: readonly object[], after: readonly object[]): string {
  const result = diffPolicyTexts(policy(before), policy(after));
  if (!result.ok) throw new Error(result.issues[0]?.message);
  return gainsOf(result.diff).lines.join('\n');
}

describe('a renamed rule', () => {
  const pair = (voted: string, free: string, ofVoted = {}, ofFree = {}) => [
    { id: voted, ...quorum(), alternatives: [free], ...ofVoted },
    { id: free, ...limit(5), alternatives: [voted], ...ofFree },
  ];

  it.each([
    ['votes', 'small', 'if five is frozen, its new id small is not'],
    ['approved', 'five', 'if votes is frozen, its new id approved is not'],
    ['a', 'b', 'if votes is frozen, its new id a is not; if five is frozen, its new id b is not'],
  ])('only escapes a freeze, as %s beside %s', (voted, free, cause) => {
    expect(gains(pair('votes', 'five'), pair(voted, free)).split('\n')).toEqual([
      ...(voted === 'votes'
        ? []
        : [expect.stringContaining(`anna can approve sign with k under the rule ${voted}`)]),
      `${W} gains wider sign with k, by ${voted}, ${free}: ${cause}`,
    ]);
  });

  it('also escapes dormancy', () => {
    const rules = (id: string) => [{ id, 'dormant-after': '30d' }];
    expect(gains(rules('a'), rules('b'))).toMatch(
      /its new id b is not, and its `dormant-after` starts again$/,
    );
  });

  it.each([
    ['a higher limit', limit(6)],
    ['a new epoch', { limits: [{ max: 5, per: '1d', by: 'key', epoch: 2 }] }],
  ])('lifts approval with %s', (_name, terms) => {
    expect(gains(pair('votes', 'five'), pair('votes', 'small', {}, terms))).toContain('without approval');
  });

  it('lifts approval if it has a copy', () => {
    const after = [...pair('votes', 'small'), { id: 'copy', ...limit(5), alternatives: ['votes'] }];
    expect(gains(pair('votes', 'five'), after)).toContain('without approval');
  });

  it("hides no other rule's gain", () => {
    expect(gains(pair('votes', 'five'), pair('votes', 'small', quorum('2h')))).toContain(
      'with k, by votes, small: the change to quorum.within, counters may allow more',
    );
  });

  it('hides no new alternative', () => {
    const before = pair('votes', 'five', { alternatives: undefined });
    expect(gains(before, pair('votes', 'small'))).toContain('the change to alternatives');
  });

  it('hides no change of precedence', () => {
    const rules = (id: string) => [
      { id: 'b', ...quorum(), ...limit(5) },
      { id, ...quorum('2h'), ...limit(5) },
    ];
    expect(gains(rules('c'), rules('a'))).toContain('the precedence of rule b');
  });
});

describe('a dry run', () => {
  const until = '2026-12-01T00:00:00Z';
  const trial = { id: 'trial', mode: 'observe', until };
  const main = { id: 'main', networks: ['10.0.0.0/24'] };
  const later = `only from ${until}, when the dry run trial is enforced`;

  it('beside an enforced rule gains only from its end', () => {
    expect(gains([main], [main, trial])).toBe(
      `${W} gains wider sign with k, by main, trial: the change to networks may allow more, but ${later}`,
    );
  });

  it("gains other algorithms than the enforced rule's only from its end", () => {
    const narrow = { id: 'main', algorithms: ['ES256'] };
    expect(gains([narrow], [narrow, { ...trial, algorithms: ['ES384'] }])).toBe(
      `${W} gains sign with k (ES384), by trial and its conditions: ${later}`,
    );
  });

  it('beside another names the earlier end', () => {
    const second = { ...trial, id: 'second', until: '2026-12-02T00:00:00Z' };
    expect(gains([main], [main, second, trial])).toContain(
      `only from ${until}, when the first of the dry runs second, trial is enforced`,
    );
  });

  it.each<[string, object[], object[]]>([
    ['is alone', [], [trial]],
    ['replaces the enforced rule', [main], [trial]],
    ['comes with the enforced rule', [], [main, trial]],
    ['comes with a wider enforced rule', [main], [{ ...main, networks: ['10.0.0.0/8'] }, trial]],
  ])('postpones no gain if it %s', (_name, before, after) => {
    expect(gains(before, after)).toContain(' gains ');
    expect(gains(before, after)).not.toContain('only from');
  });
});
