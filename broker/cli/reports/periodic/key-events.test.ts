import { describe, expect, it } from 'vitest';
import { stringify } from 'yaml';
import { tenantSeparator } from '../../../../policy/tenants/parts.ts';
import { ANNA, person } from '../../../../test/fakes/approvals/quorum-policy.ts';
import { AccessLogs, id } from '../../../../test/fakes/audit/access-logs.ts';
import { messagesOf } from '../../../audit/history/verdict.ts';
import { renderHtml } from '../../../evidence/document/html.ts';
import { renderMarkdown } from '../../../evidence/document/markdown.ts';
import { gatherPeriod } from '../../../evidence/reports/periodic/periodic.ts';
import { periodicDocument } from '../../../evidence/reports/periodic/periodic-document.ts';
import { renderTerminal } from '../../document/terminal.ts';
import { screenText } from '../../shared/screen.ts';
import { periodicScreen } from './periodic-screen.ts';

const KEY = 'release/code';
const QUORUM = { approvals: 1, of: 'security', within: '1h' };
const FREE = { id: 'release', workloads: [id('ci')], keys: [KEY], operations: ['sign'] };
const GUARDED = { ...FREE, quorum: QUORUM };

async function openSite(...origins: string[]) {
  const site = new AccessLogs();
  const logs = [];
  for (const origin of origins) logs.push(await site.open(origin));
  let policy = '';
  let since = site.now();
  const [first] = logs;
  return {
    site,
    logs,
    startPeriod() {
      since = site.now();
    },
    async activate(...rules: object[]) {
      policy = site.store(stringify({ version: 1, rules }, { aliasDuplicateObjects: false }));
      for (const log of logs) await log.activate(policy, { differences: ['changed'] });
      return policy;
    },
    use(more = {}, log = first) {
      const use = { kind: 'key-use', subject: id('ci'), operation: 'sign', key: KEY, rule: 'release' };
      return log.append({ ...use, policy, ...more });
    },
    /** Writes both entries of a change to version 1. */
    async change(method: string, state: string | undefined, { detail = {}, ...more } = {}, log = first) {
      const entry = { kind: 'method', subject: id('olga'), operation: `Admin.${method}`, key: KEY, ...more };
      const asked = { version: 1, why: 'CHG-77', ...detail };
      const begun = await log.append({
        ...entry,
        performed: 'unknown',
        detail: { ...asked, stage: 'begun' },
      });
      await log.append({ ...entry, detail: { ...asked, begun, settings: state && { version: 1, state } } });
    },
    async report() {
      const period = { since, until: site.now() };
      const found = await gatherPeriod(logs, period, Date.parse(period.until), site.read);
      const report = { ...found, detector: 'running', overdueRotations: { keys: [], stalled: [] } };
      const document = periodicDocument(report);
      const flat = (text: string) => text.replaceAll(/\s+/g, ' ').replaceAll('\\@', '@');
      const screen = flat(screenText(periodicScreen(report)));
      const documents = [renderTerminal, renderMarkdown, renderHtml].map((render) => flat(render(document)));
      return { ...report, screen, documents, formats: [screen, ...documents] };
    },
  };
}

describe('uses without approval', () => {
  const APPROVED = { inputs: { approval: { id: 'a1', votes: [1] } } };
  const rows = ({ unapprovedUses }) => unapprovedUses.map(({ cause, count }) => [cause, count]);

  it('are listed from before a quorum, while it was lifted, and after its removal, in every format', async () => {
    const { activate, use, report } = await openSite('a');
    for (const rule of [FREE, GUARDED, FREE, GUARDED, { ...FREE, description: 'for good' }]) {
      await activate(rule);
      await use(rule === GUARDED ? APPROVED : {});
    }
    const found = await report();
    expect(found.unapprovedUses).toMatchObject([
      { key: KEY, workload: id('ci'), cause: 'no-quorum', count: 3, quorumRules: ['release'] },
    ]);
    expect(found.headline.tone).toBe('warning');
    for (const text of found.formats) {
      expect(text).toContain('Used without approval: release/code by');
      expect(text).toContain('no rule asked for approval at that time');
    }
    expect(found.screen).toContain('Without approval: 3 uses of release/code');
  });

  it('count a quorum that nobody used, but not one from outside the period', async () => {
    const { activate, use, report, startPeriod } = await openSite('a');
    await activate(GUARDED);
    startPeriod();
    await activate(FREE);
    await use();
    expect(rows(await report())).toEqual([['no-quorum', 1]]);
    startPeriod();
    const planned = { ...GUARDED, id: 'planned', 'not-before': '2999-01-01T00:00:00Z' };
    await activate(FREE, planned, { ...GUARDED, id: 'expired', 'not-after': '2020-01-01T00:00:00Z' });
    await use();
    const later = await report();
    expect(later.unapprovedUses).toEqual([]);
    expect(later.screen).toContain('Without approval: none where it was needed');
  });

  it('count a quorum that one member still enforced when the period began', async () => {
    const { site, activate, use, report, startPeriod, logs } = await openSite('a', 'b');
    await activate(GUARDED);
    const policy = site.store(stringify({ version: 1, rules: [FREE] }));
    await logs[0].activate(policy, { differences: ['changed'] });
    startPeriod();
    await use(APPROVED, logs[1]);
    await use({ policy });
    expect(rows(await report())).toEqual([['no-quorum', 1]]);
  });

  it("count a tenant's quorum", async () => {
    const { site, use, report, logs } = await openSite('a');
    const tenants = [{ id: 'release', owners: [id('olga')], workloads: [id('ci')] }];
    const approvers = [person('release.anna', ANNA, { spiffeId: 'none' })];
    const groups = { 'release.security': ['release.anna'] };
    for (const rule of [FREE, { ...FREE, quorum: { ...QUORUM, of: 'release.security' } }]) {
      const parts = [
        { version: 1, tenants },
        { version: 1, approvers, groups, rules: [{ ...rule, id: 'release.sign' }] },
      ];
      const policy = site.store(parts.map((part) => stringify(part)).join(`${tenantSeparator('release')}\n`));
      await logs[0].activate(policy, { differences: ['changed'] });
      await use(rule === FREE ? { policy } : { ...APPROVED, policy });
    }
    expect(rows(await report())).toEqual([['no-quorum', 1]]);
  });

  it('say which rule went around a wildcard quorum, on each member', async () => {
    const { activate, use, report, logs } = await openSite('a', 'b');
    const hotfix = { ...FREE, id: 'hotfix', emergency: true };
    await activate({ ...GUARDED, keys: ['release/**'] }, { ...FREE, id: 'side' }, hotfix);
    await use({ rule: 'side', inputs: { joined: ['platform'] } });
    await use({ rule: 'side', operation: 'sign-dsse' }, logs[1]);
    await use({ rule: 'hotfix', subject: id('sre'), inputs: { breakGlass: true } }, logs[1]);
    await use({ key: 'other/key' });
    expect((await report()).unapprovedUses).toMatchObject([
      { origin: 'a', cause: 'other-rule', rules: ['platform', 'side'], count: 1 },
      { origin: 'b', cause: 'other-rule', operation: 'sign-dsse' },
      { origin: 'b', cause: 'emergency', workload: id('sre') },
    ]);
  });

  it('leave out what released nothing, and keep apart the operations that never needed approval', async () => {
    const { activate, use, report } = await openSite('a');
    await activate({ ...GUARDED, operations: ['decrypt', 'verify-mac', 'sign'] });
    await use({ operation: 'verify-mac' });
    await use({ operation: 'decrypt', performed: 'unknown', reason: 'CIPHERTEXT_REJECTED' });
    await use({ decision: 'deny', performed: 'no', reason: 'APPROVAL_REQUIRED' });
    await use({ performed: 'no', repeats: await use(APPROVED) });
    await use({ subject: 'lastmile', operation: 'sign-certificate' });
    await use({ operation: 'encrypt' });
    const found = await report();
    expect(rows(found)).toEqual([['other-operation', 1]]);
    expect(found.news).toEqual([]);
    expect(found.screen).toContain('none where it was needed; never needed for encrypt with release/code');
    for (const text of found.documents) expect(text).toMatch(/never needed approval.*encrypt/i);
  });

  it('include a raw decryption beside a quorum on `decrypt`', async () => {
    const { activate, use, report } = await openSite('a');
    await activate({ ...GUARDED, operations: ['decrypt'] });
    await use({ operation: 'decrypt-raw', rule: 'side' });
    expect(rows(await report())).toEqual([['other-rule', 1]]);
  });

  it('are not known if a policy of the period cannot be read', async () => {
    const { site, activate, use, report } = await openSite('a');
    const lost = await activate(GUARDED);
    await activate(FREE);
    await use();
    site.texts.delete(lost);
    const found = await report();
    expect(found.unreadPolicies).toEqual([lost]);
    expect(messagesOf(found.gaps).join()).toContain('uses without approval may be missing');
    expect(found.screen).toContain('Without approval: not known');
    for (const text of found.documents) expect(text).toContain('Not known, because a policy');
  });

  it('are judged by the policy that they cite, if no activation can be read', async () => {
    const { use, report } = await openSite('a');
    await use({ policy: 'sha256:unseen' });
    expect((await report()).unreadPolicies).toEqual(['sha256:unseen']);
  });
});

describe('destructions', () => {
  const steps = ({ destructions }) => destructions.map(({ step }) => step);
  const byBroker = (detail = {}) => ({ subject: 'lastmile', detail: { by: id('olga'), ...detail } });

  it('name the requester, reason and approvers of a request from before the period, on another member', async () => {
    const { logs, change, report, startPeriod } = await openSite('a', 'b');
    const detail = { approval: 'a1', approver: 'sam' };
    const vote = await logs[0].append({ kind: 'approval', operation: 'Approvals.Approve', detail });
    await change('DestroyKeyVersion', 'destroy-scheduled', {
      detail: { approval: { id: 'a1', votes: [vote] } },
    });
    startPeriod();
    await change('DestroyKeyVersion', 'destroying', byBroker(), logs[1]);
    await change('DestroyKeyVersion', undefined, byBroker({ token: 's1' }), logs[1]);
    expect((await report()).news).toEqual(['Destruction begun: release/code@1.']);
    await change('DestroyKeyVersion', 'destroyed', byBroker(), logs[1]);
    const found = await report();
    expect(found.destructions).toMatchObject([
      { step: 'destroyed', by: id('olga'), reason: 'CHG-77', approvedBy: ['sam'] },
    ]);
    expect(found.keyChanges).toEqual([]);
    for (const text of found.formats) {
      expect(text).toContain('Destroyed: release/code@1');
      for (const fact of ['olga', 'CHG-77', 'sam']) expect(text).toContain(fact);
    }
  });

  it.each([
    ['ResumeKeyVersion', 'deactivated'],
    ['CompromiseKeyVersion', 'compromised'],
  ])('are cancelled by %s, also if the broker was about to begin', async (method, state) => {
    const { change, report, startPeriod } = await openSite('a');
    await change('DestroyKeyVersion', 'destroy-scheduled');
    startPeriod();
    await change(method, state);
    await change('DestroyKeyVersion', state, byBroker({ state: 'destroying' }));
    await change('ResumeKeyVersion', 'active');
    const found = await report();
    expect(steps(found)).toEqual(['cancelled']);
    expect(found.news).toContain('Destruction cancelled: release/code@1.');
    expect(found.keyChanges).toMatchObject([{ operation: 'Admin.ResumeKeyVersion' }]);
  });

  it('are all listed, with those that `retire` requests and those whose outcome a crash lost', async () => {
    const { logs, change, report } = await openSite('a');
    const automatic = { subject: id('lastmile/retirement'), detail: { by: 'lastmile' } };
    for (let i = 0; i < 12; i++) {
      await change('DestroyKeyVersion', 'destroy-scheduled', { ...automatic, key: `old/k${i}` });
    }
    await change('DestroyKeyVersion', undefined, { key: 'refused', reason: 'CONFLICT', performed: 'no' });
    const begun = { performed: 'unknown', detail: { version: 1, stage: 'begun' } };
    await logs[0].append({
      kind: 'method',
      subject: id('olga'),
      operation: 'Admin.DestroyKeyVersion',
      key: KEY,
      ...begun,
    });
    const found = await report();
    expect(steps(found)).toEqual(Array(13).fill('scheduled'));
    for (const text of found.formats) expect(text).toMatch(/outcome not logged/);
    for (const text of found.documents) {
      expect(text).toMatch(/Schedule the destruction of old\/k0@1/);
      expect(text).toContain('automatically');
    }
  });
});

it('lists every other change to a key once, and no call that only read', async () => {
  const { logs, change, report } = await openSite('a');
  const methods = ['CreateKey', 'SuspendKeyVersion', 'RaiseMinDecryptVersion', 'RetireKeyVersions'];
  for (const method of [...methods, 'RotateKey', 'DrainToken']) await change(method, 'active');
  const read = { kind: 'method', key: KEY, detail: { dryRun: false } };
  await logs[0].append({ ...read, operation: 'Admin.RetireKeyVersions' });
  const found = await report();
  expect(found.keyChanges.map(({ operation }) => operation)).toEqual(methods.map((name) => `Admin.${name}`));
  expect(found.rotations).toHaveLength(1);
  for (const text of found.documents) expect(text).toContain('Suspend key version release/code@1');
});
