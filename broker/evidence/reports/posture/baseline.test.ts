import { expect, it } from 'vitest';
import { compare, parseBaseline } from './baseline.ts';

const row = (subject: string, result: string) => ({ check: 'rule-limit', subject, result, detail: '' });
const baseline = {
  origins: ['example.org/test'],
  checks: ['rule-limit'],
  rows: [row('a', 'fail'), row('b', 'pass')],
};

it("rejects another deployment's baseline", () => {
  expect(() => parseBaseline(JSON.stringify(baseline), 'posture.json', ['example.org/production'])).toThrow(
    'is the baseline of example.org/test',
  );
});

it('accepts a failure for its own subject and for new ones, but not for one that passed or was unknown', () => {
  const rows = ['a', 'b', 'c', 'new'].map((subject) => row(subject, 'fail'));
  const earlier = { ...baseline, rows: [...baseline.rows, row('c', 'unknown')] };
  expect(compare(rows, earlier, baseline.origins)).toMatchObject({
    knownFailures: [rows[0]],
    newFailures: [rows[1], rows[2]],
    similarFailures: [rows[3]],
  });
});

it('fails for a new subject if the baseline accepts that kind of failure nowhere', () => {
  const rows = [row('new', 'fail')];
  const earlier = { ...baseline, rows: [row('b', 'pass'), { ...row('a', 'fail'), check: 'replicas' }] };
  expect(compare(rows, earlier, baseline.origins).newFailures).toEqual(rows);
});

it.each(['open-finding', 'accepted-gap'])('fails for each new %s, whatever the baseline accepts', (check) => {
  const rows = ['old', 'new'].map((subject) => ({ ...row(subject, 'fail'), check }));
  const earlier = { ...baseline, checks: [check], rows: [rows[0]] };
  expect(compare(rows, earlier, baseline.origins).newFailures).toEqual([rows[1]]);
  expect(compare(rows, baseline, baseline.origins).newFailures).toEqual(rows);
});
