import { expect, it } from 'vitest';
import { file, RULE } from '../../../../test/fakes/approvals/quorum-policy.ts';
import { messagesOf } from '../../../audit/history/verdict.ts';
import { parseBaseline } from './baseline.ts';
import { postureDocument, postureReport } from './report.ts';

const limited = (max) => file({ rules: [{ ...RULE, limits: [{ max, per: '1h', by: 'rule' }] }] });
const broker = (origin, access = {}) => ({
  origin,
  access: { policy: limited(1), settings: { profile: '"production"' }, ...access },
});
const A = broker('a');
const B = broker('b');
const parsed = (baseline) => parseBaseline(JSON.stringify(baseline), 'posture.json', ['a']);
const report = (brokers, baseline?, facts = {}) =>
  postureReport(
    { now: 0, gaps: [], isWhole: true, versions: [], brokers, ...facts },
    baseline && parsed(baseline),
  );
const drift = ({ rows }) =>
  rows
    .filter(({ check }) => check.endsWith('-drift'))
    .map((row) => `${row.result} ${row.subject}: ${row.detail}`);

it('finds no drift if only the order of the brokers or the encoding of the policy differs', () => {
  const policy = Buffer.from(`\ufeff${Buffer.from(limited(1))}`, 'utf16le');
  expect(drift(report([B, broker('a', { policy })], report([A, B])))).toEqual([]);
});

it.each([
  ['reports no settings', [A, B], [A, broker('b', { settings: {} })], /settings could not be read/],
  ['was older', [A, broker('b', { settings: {} })], [A, B], /baseline lacks/],
  ['denies the call', [A, B], [A, { origin: 'b' }], /could not be read/],
  ['is new', [A], [A, B], /not in the baseline/],
  ['is gone', [A, B], [A], /was not read/],
])('gives unknown for a broker that %s', (_, before, after, why) => {
  const found = report(after, report(before));
  expect(drift(found).at(-1)).toMatch(new RegExp(`^unknown b: .*${why.source}`));
  expect(messagesOf(found.gaps).join()).toContain('settings-drift');
  expect(found.changes.newFailures).toEqual([]);
});

it('does not call the failures of an unread broker fixed', () => {
  const baseline = report([A, { ...B, tokens: [{ name: 't' }] }]);
  expect(report([{ ...A, tokens: [] }], baseline).changes.fixed).toEqual([]);
});

it('fails for a wider policy or a changed setting at the second broker alone', () => {
  const weak = broker('b', { policy: limited(2), settings: { profile: '"development"' } });
  const found = report([A, weak], report([A, B]));
  expect(found.changes.newFailures.map(({ subject }) => subject)).toEqual([
    `${RULE.keys[0]} at b`,
    'profile at b',
  ]);
  expect(messagesOf(found.gaps).join()).toContain('policies differ');
});

it('fails again if a term that had drifted in the baseline is weakened further', () => {
  const at = (max) => [broker('a', { policy: limited(max) })];
  const baseline = report(at(2), report(at(1)));
  expect(report(at(2), baseline).changes).toMatchObject({ newFailures: [], fixed: [] });
  expect(report(at(3), baseline).changes.newFailures).toHaveLength(1);
});

it("fails for wider access in a tenant's file", () => {
  const tenants = [{ id: 'treasury', owners: ['spiffe://example.org/owner'], workloads: RULE.workloads }];
  const allowing = (...operations) => {
    const own = file({ rules: [{ ...RULE, id: 'treasury.data', operations }] });
    return [
      broker('a', {
        policy: Buffer.concat([file({ tenants }), Buffer.from('--- # tenant treasury\n'), own]),
      }),
    ];
  };
  expect(drift(report(allowing('encrypt', 'decrypt'), report(allowing('encrypt'))))[0]).toMatch(
    /^fail .* gains decrypt/,
  );
});

it("gives unknown if the baseline's policy does not load, or its keys were not listed", () => {
  const invalid = report([broker('a', { policy: file({ later: true }) })]);
  expect(drift(report([A], invalid))).toEqual([expect.stringMatching(/^unknown .*cannot load/)]);
  const unlisted = report([broker('a', { policy: file({}) })], undefined, { versions: undefined });
  expect(drift(report([A], unlisted))[0]).toMatch(/^unknown .* gains sign/);
});

it('says that an old baseline cannot show drift', () => {
  const found = report([broker('a', { settings: {} })], { origins: ['a'], checks: ['witness'], rows: [] });
  expect(drift(found)).toEqual([]);
  expect(JSON.stringify(postureDocument(found))).toContain('drift in them was not checked');
});

it('rejects a damaged baseline instead of taking it for an old one', () => {
  const { snapshot, ...rest } = report([A]);
  expect(() => parsed(rest)).toThrow('`snapshot` is missing');
  expect(() => parsed({ ...rest, snapshot: { ...snapshot, keys: 1 } })).toThrow(
    '`snapshot.keys` is missing or invalid',
  );
  expect(() => parsed({ ...rest, snapshot: { ...snapshot, policies: [] } })).toThrow('checksum');
});

it('gives every unknown row a subject and a reason', () => {
  const { rows } = report([A], undefined, { isWhole: false });
  expect(rows.filter(({ subject, detail }) => !subject || !detail)).toEqual([]);
  expect(rows).toContainEqual(
    expect.objectContaining({ subject: 'other brokers', detail: expect.stringContaining('controls') }),
  );
});
