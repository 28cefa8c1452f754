import { hash } from 'node:crypto';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { AuditLogFixture, draftOf } from '../../../test/fakes/audit/audit-log-fixture.ts';
import { History } from '../../audit/history/history.ts';
import type { Sequencer } from '../../audit/sequencer.ts';
import { Failure } from '../../common/errors/failure.ts';
import { namesToCheck, unknownNames, unknownNamesJson, unknownNameText } from './unknown-names.ts';

const id = (name: string) => `spiffe://example.org/${name}`;
const policyWith = (rule: string, workload: string) =>
  Buffer.from(`version: 1
rules:
  - { id: ${rule}, workloads: ['${id(workload)}', '${id('jobs/*')}'], keys: [k], operations: [sign] }
  - { id: staff, workloads: ['${id('jobs/*')}'], keys: [k], operations: [sign], when: 'workload.id.startsWith("${id('staff/')}")' }
`);
const ACTIVE = policyWith('idle-rule', 'idle');
const EARLIER = policyWith('removed-rule', 'removed');
const hashOf = (policy: Buffer) => `sha256:${hash('sha256', policy)}`;
const fixture = new AuditLogFixture();
let log: Sequencer;

beforeAll(async () => {
  log = await fixture.open();
  const own = { subject: 'lastmile', decision: 'allow' };
  const tokens = [{ name: 'main', serial: '3f1c2a' }];
  await log.append({ ...own, kind: 'software-generation', operation: 'start', detail: { tokens } });
  for (const policy of [EARLIER, ACTIVE]) {
    await log.append({ ...own, kind: 'policy', operation: 'activate', policy: hashOf(policy) });
  }
  await log.append(draftOf('payments', { key: 'payments/jwt' }));
  await log.append(draftOf('payments', { key: 'payments/jtw', decision: 'deny', reason: 'POLICY_DENIED' }));
  await log.append(draftOf('anna', { kind: 'approval', key: undefined, detail: { approver: 'anna' } }));
});
afterAll(() => fixture.close());

async function audit(_method, { policyHash }) {
  const policy = policyHash === '' ? ACTIVE : EARLIER;
  return { policy, abilities: [{ key: 'adopted/k' }], administrators: [id('root')] };
}

function search(kind, name, { queries = log.reader.queries(), client = { audit } } = {}) {
  const history = new History([{ origin: '', log: queries }]);
  return unknownNames({ history, brokers: [{ client }] }, [{ kind, name }]);
}

it.each([
  ['key', 'payments/jwt'],
  ['key', 'payments/*'],
  ['key', 'adopted/k'],
  ['workload', id('payments')],
  ['workload', id('idle')],
  ['workload', id('removed')],
  ['workload', id('root')],
  ['approver', 'anna'],
  ['rule', 'idle-rule'],
  ['rule', 'removed-rule'],
  ['token', 'main'],
  ['token', '3f1c2a'],
])('knows the %s %s', async (kind, name) => {
  expect(await search(kind, name)).toEqual([]);
});

it.each([
  ['key', 'payments/jtw', ['payments/jwt']],
  ['key', 'paymnets/*', []],
  ['workload', id('paymnets'), [id('payments')]],
  ['workload', id('jobs/nightly'), []],
  ['workload', id('staff/a'), []],
  ['approver', 'ana', ['anna']],
  ['rule', 'idle-rul', ['idle-rule']],
  ['token', 'mian', ['main']],
])('has never known the %s %s, and offers %j', async (kind, name, nearest) => {
  const unknown = await search(kind, name);
  const wasRequested = name === 'payments/jtw' || undefined;
  expect(unknown).toEqual([{ kind, name, nearest, isCertain: true, wasRequested }]);
  expect(unknownNameText(unknown[0])).toMatch(/^The broker has never known /);
});

it('offers the key whose last segment was given', async () => {
  expect(unknownNamesJson(await search('key', 'jwt'))).toEqual({
    unknownNames: [{ kind: 'key', name: 'jwt', nearest: ['payments/jwt'], isCertain: true }],
  });
});

it('gives a scoped reader the same answer for an unknown name as for a hidden one', async () => {
  const queries = log.reader.queries({ inScope: () => false });
  for (const name of ['payments/jwt', 'payments/jwx'])
    expect(await search('key', name, { queries })).toEqual([]);
});

it("says nothing if another broker's log was not read, or if the search fails", async () => {
  const whole = log.reader.queries();
  const count = whole.count.bind(whole);
  const ofMember = async (...query) => ({
    ...(await whole.page(...query)),
    otherOrigins: ['example.org/two'],
  });
  const failing = () => Promise.reject(new Failure('BUSY', 'no'));
  for (const page of [ofMember, failing]) {
    expect(await search('key', 'payments/jwx', { queries: { count, page } })).toEqual([]);
  }
});

it('does not say "never" about a rule if it could not read the policies', async () => {
  const client = { audit: () => Promise.reject(new Failure('POLICY_DENIED', 'no')) };
  const [unknown] = await search('rule', 'idle-rule', { client });
  expect(unknownNameText(unknown)).toMatch(/^Neither the audit log nor a policy that could be read/);
});

it.each([
  ['cannot be loaded', async () => ({ policy: Buffer.from('version: 1\nrules: 7'), abilities: [] })],
  ['is not stored', () => Promise.reject(new Failure('REQUEST_INVALID', 'no'))],
])('does not say "never" about a rule if a policy %s', async (_, active) => {
  const client = {
    audit: (_method, { policyHash }) => (policyHash === '' ? active() : ofHash(policyHash)),
  };
  const ofHash = async (wanted) => ({ policy: [EARLIER, ACTIVE].find((one) => hashOf(one) === wanted) });
  expect(await search('rule', 'other', { client })).toMatchObject([{ isCertain: false }]);
});

it('checks a name unless the matches prove it', () => {
  const filter = { key: ['a', 'b'], rule: 'r', workload: 'lastmile' };
  expect(namesToCheck(filter, 1).map(({ name }) => name)).toEqual(['a', 'b']);
  expect(namesToCheck(filter, 0).map(({ name }) => name)).toEqual(['a', 'b', 'r']);
});
