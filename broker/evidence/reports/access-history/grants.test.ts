import { expect, it, onTestFinished } from 'vitest';
import { AuditLogFixture } from '../../../../test/fakes/audit/audit-log-fixture.ts';
import { grantsOf } from './grants.ts';

const id = (path: string) => `spiffe://example.org/${path}`;
const workload = id('ns/a');
const GAIN = `${workload} gains sign with k, by r`;
const GRANTING = `version: 1\nrules: [{ id: r, workloads: [${workload}], keys: [k], operations: [sign] }]`;
const texts = async (hash: string) => Buffer.from(hash === 'B' ? GRANTING : 'version: 1');
const noTexts = async () => undefined;
const ALLOWED = { decision: 'allow', performed: 'yes' };
let time = Date.UTC(2026, 2, 2);

async function openLog(origin = 'one') {
  const fixture = new AuditLogFixture();
  onTestFinished(() => fixture.close());
  const log = await fixture.open();
  async function append(entry) {
    time += 1000;
    fixture.clock.jump(time - fixture.clock.now());
    await log.append({ ...ALLOWED, ...entry });
  }
  const activate = (before, after, more = {}) =>
    append({
      kind: 'policy',
      operation: 'activate',
      subject: 'lastmile',
      detail: { before, after, ...more },
    });
  return { origin, log: log.reader.queries(), append, activate };
}

it("lists the gains of patterns that cover the workload, and ignores others' gains and quoted text", async () => {
  const one = await openLog();
  const others = [
    `${workload}b gains sign with k, by r`,
    `  ${GAIN}`,
    `${id('ns/*')} that are also ${id('*/b')} gains mac`,
  ];
  await one.activate('A', 'B', { by: id('bob'), differences: others });
  await one.activate('B', 'C', { by: id('ann'), differences: [`${id('ns/*')} gains sign with k, by r`] });
  expect(await grantsOf([one], { workload }, noTexts)).toMatchObject({
    changes: [{ by: id('ann'), access: [{ workloads: id('ns/*'), change: 'gains' }] }],
    gaps: [],
  });
});

it('compares the texts if an entry is cut, and reports a gap without them', async () => {
  const one = await openLog();
  await one.activate('A', 'B', { by: id('ann'), differences: ['rule x added'], furtherDifferences: 9 });
  expect(await grantsOf([one], { workload }, texts)).toMatchObject({
    changes: [{ by: id('ann') }],
    gaps: [],
  });
  expect(await grantsOf([one], { workload }, noTexts)).toMatchObject({
    changes: [],
    gaps: [{ cause: 'unread' }],
  });
});

it("lists a cluster's change once, with its proposer, and a rolled-back stage as a loss", async () => {
  const one = await openLog();
  const two = await openLog('two');
  const staged = { by: id('ann'), way: 'staged', differences: [GAIN] };
  const proposal = { kind: 'method', operation: 'Admin.ProposePolicy', policy: 'A', detail: { policy: 'B' } };
  await two.append({ ...proposal, subject: id('bob') });
  await two.append({ ...proposal, subject: id('eve') });
  await one.activate('A', 'B', staged);
  await one.activate('B', 'A', { by: 'lastmile', way: 'went-back' });
  await one.activate('A', 'B', staged);
  await two.activate('A', 'B', staged);
  const gain = { by: id('ann'), proposedBy: id('bob'), access: [{ change: 'gains' }] };
  const { changes } = await grantsOf([one, two], { workload }, texts);
  expect(changes).toMatchObject([gain, { by: 'lastmile', access: [{ change: 'loses' }] }, gain]);
});

it('does not credit the last author with everything that a new member adopts', async () => {
  const one = await openLog();
  await one.activate('', 'B', { by: id('ann'), way: 'at-once' });
  expect((await grantsOf([one], { workload }, texts)).changes).toMatchObject([
    { by: '', attribution: 'partial' },
  ]);
});

it('does not take the first entry of a restored log for a grant', async () => {
  const old = await openLog();
  const restored = await openLog('two');
  await old.activate('A', 'B', { by: id('ann'), differences: [GAIN] });
  await restored.append({
    kind: 'log',
    operation: 'log.restore',
    subject: 'lastmile',
    detail: { predecessor: { origin: 'one' } },
  });
  await restored.activate('', 'B');
  expect((await grantsOf([restored, old], { workload }, texts)).changes).toMatchObject([{ by: id('ann') }]);
});

it('advises a running broker if a text is missing, and a --since that avoids the gap but keeps later changes', async () => {
  const one = await openLog();
  await one.activate('', 'A');
  await one.activate('A', 'B', { by: id('ann'), differences: [GAIN] });
  const [skip, ask] = (await grantsOf([one], { workload }, noTexts)).advice;
  expect(ask).toContain('ask a running broker');
  const [, since] = skip.split('--since ');
  expect(await grantsOf([one], { workload, since }, noTexts)).toMatchObject({
    changes: [{ by: id('ann') }],
    gaps: [],
    advice: [],
  });
});

it('names the rules whose votes an override replaced, but not those that voted', async () => {
  const one = await openLog();
  const change = { by: id('ann'), why: 'INC-1', differences: [GAIN], weakened: ['release'] };
  await one.activate('A', 'B', change);
  await one.activate('B', 'C', { ...change, override: true });
  expect((await grantsOf([one], { workload }, noTexts)).changes).toMatchObject([
    { reason: 'INC-1', overridden: ['release'] },
    { reason: 'INC-1', overridden: [] },
  ]);
});
