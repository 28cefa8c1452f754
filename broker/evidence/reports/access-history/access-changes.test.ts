import { expect, it, onTestFinished } from 'vitest';
import { diffPolicies } from '../../../../policy/diff/diff.ts';
import { diffLines } from '../../../../policy/diff/format-diff.ts';
import { AuditLogFixture } from '../../../../test/fakes/audit/audit-log-fixture.ts';
import { auditedChange } from '../../../audit/entry/audited-change.ts';
import { renderTerminal } from '../../../cli/document/terminal.ts';
import { periodicScreen } from '../../../cli/reports/periodic/periodic-screen.ts';
import { screenText } from '../../../cli/shared/screen.ts';
import { policyHash } from '../../../server/policy/history.ts';
import { renderHtml } from '../../document/html.ts';
import { renderMarkdown } from '../../document/markdown.ts';
import { gatherPeriod } from '../periodic/periodic.ts';
import { periodicDocument } from '../periodic/periodic-document.ts';
import { accessChanges } from './access-changes.ts';

const id = (name: string) => `spiffe://example.org/${name}`;
const OWN = { subject: 'lastmile', decision: 'allow', performed: 'yes' } as const;
const PERIOD = { since: new Date(0).toISOString(), until: '2100-01-01T00:00:00.000Z' };
const noTexts = async () => undefined;

const rule = (name: string, more = {}) => ({
  id: name,
  workloads: [id('job')],
  keys: ['k'],
  operations: ['sign'],
  ...more,
});
const quorum = (approvals: number) => ({ approvals, of: 'managers', within: '1h' });
const role = (name: string, ...members: string[]) => ({
  id: name,
  members: members.map(id),
  allow: { methods: ['Audit.*'] },
});
const approver = (name: string, byte: number) => {
  const blob = Buffer.concat([Buffer.from('\0\0\0\x0bssh-ed25519\0\0\0\x20'), Buffer.alloc(32, byte)]);
  const publicKey = `ssh-ed25519 ${blob.toString('base64')}`;
  return { id: name, spiffeId: id(name), keys: [{ method: 'sshsig', publicKey }] };
};
const PEOPLE = { approvers: [approver('ann', 1), approver('bob', 3)], groups: { managers: ['ann', 'bob'] } };

async function openLog() {
  const fixture = new AuditLogFixture();
  onTestFinished(() => fixture.close());
  const log = await fixture.open();
  const texts = new Map<string, Buffer>();
  const read = async (hash: string) => texts.get(hash);
  const logs = [{ origin: 'a', log: log.reader.queries() }];
  function append(entry) {
    fixture.clock.jump(1000);
    return log.append({ ...OWN, ...entry });
  }
  function store(policy: object): Buffer {
    const text = Buffer.from(JSON.stringify({ version: 1, ...PEOPLE, ...policy }));
    texts.set(policyHash(text), text);
    return text;
  }
  /** Logs the first `kept` lines of the difference. */
  async function activate(old: object, next: object, more = {}, kept = 100) {
    const before = store(old);
    const after = store(next);
    const compared = diffPolicies(before, after);
    if (!compared.ok) throw new Error(JSON.stringify(compared.issues));
    const lines = diffLines(compared.diff);
    const further = lines.length > kept && { furtherDifferences: lines.length - kept };
    const hashes = { before: policyHash(before), after: policyHash(after) };
    const detail = { ...hashes, differences: lines.slice(0, kept), ...further, ...more };
    await append({ kind: 'policy', operation: 'activate', detail });
  }
  const manifest = (configuration: string, ...administrators: string[]) =>
    append({
      kind: 'software-generation',
      operation: 'start',
      detail: { configuration, administrators: administrators.map(id), security: {} },
    });
  const announce = (who: string, before: string, after: string, more = {}) =>
    append({
      kind: 'method',
      operation: 'config.edit',
      subject: id(who),
      detail: { before: `sha256:${before}`, after: `sha256:${after}`, ...more },
    });
  const audited = (entry, run: () => Promise<unknown>) =>
    auditedChange(log, { kind: 'method', decision: 'allow', ...entry }, run);
  const changes = async () => (await accessChanges(logs, PERIOD, read)).changes;
  async function report() {
    const found = await gatherPeriod(logs, PERIOD, fixture.clock.now(), read);
    return { ...found, detector: 'running', overdueRotations: { keys: [], stalled: [] } } as never;
  }
  return { logs, append, activate, manifest, announce, audited, changes, report };
}

const guarded = rule('guarded', { quorum: quorum(2) });
const withShortcut = { rules: [{ ...guarded, alternatives: ['shortcut'] }, rule('shortcut')] };
const deny = rule('never', { effect: 'deny' });

it.each([
  ['a rule that skips approval', { rules: [guarded] }, withShortcut, 'lost-control'],
  ['a removed quorum', { rules: [guarded] }, { rules: [rule('guarded')] }, 'lost-control'],
  [
    'a lower quorum',
    { rules: [guarded] },
    { rules: [rule('guarded', { quorum: quorum(1) })] },
    'lost-control',
  ],
  ['a higher quorum', { rules: [rule('guarded', { quorum: quorum(1) })] }, { rules: [guarded] }, 'other'],
  ['removed governance', { governance: quorum(2) }, {}, 'lost-control'],
  ['weaker governance', { governance: quorum(2) }, { governance: quorum(1) }, 'lost-control'],
  ['a removed deny rule', { rules: [rule('r'), deny] }, { rules: [rule('r')] }, 'lost-control'],
  [
    'a narrower deny rule',
    { rules: [rule('r'), deny] },
    { rules: [rule('r'), { ...deny, keys: ['j'] }] },
    'lost-control',
  ],
  ['a replaced allow rule', { rules: [rule('r')] }, { rules: [rule('s', { keys: ['j'] })] }, 'wider-access'],
  ['a removed allow rule', { rules: [rule('r')] }, {}, 'other'],
  [
    'a new operator',
    { roles: [role('operators', 'x')] },
    { roles: [role('operators', 'x', 'y')] },
    'new-power',
  ],
  ['a new auditor', {}, { roles: [role('auditors', 'x')] }, 'new-auditor'],
  ['a new member of a group', { groups: { managers: ['ann'] } }, {}, 'new-power'],
])('ranks %s', async (_name, before, after, danger) => {
  const log = await openLog();
  await log.activate(before, after);
  expect(await log.changes()).toMatchObject([{ danger, isComplete: true }]);
});

it('compares the texts where an entry is cut, and is incomplete without them', async () => {
  const log = await openLog();
  await log.activate({ rules: [guarded] }, withShortcut, {}, 1);
  expect(await log.changes()).toMatchObject([{ danger: 'lost-control', isComplete: true }]);
  const { changes, gaps } = await accessChanges(log.logs, PERIOD, noTexts);
  expect(changes).toMatchObject([{ isComplete: false }]);
  expect(changes[0]?.lines[0]).toMatch(/^incomplete: the audit entry omits \d+ lines/);
  expect(gaps).toHaveLength(1);
  expect((await gatherPeriod(log.logs, PERIOD)).gaps).toContainEqual(gaps[0]);
});

it('shows every change in a document, and the most dangerous on the screen with a count of the others', async () => {
  const log = await openLog();
  await log.activate({ rules: [guarded] }, withShortcut, { by: id('eve') });
  await log.activate({}, { roles: [role('operators', 'olga')] }, { by: id('ann'), edits: [1] });
  const names = Array.from({ length: 30 }, (_, i) => `added-${i}-`);
  for (const name of names) await log.activate({}, { rules: [rule(`${name}x`)] });
  await log.append({
    kind: 'method',
    operation: 'Admin.RollBackRotation',
    subject: id('bob'),
    key: 'k',
    detail: { why: 'clients fail' },
  });
  const report = await log.report();
  for (const render of [renderTerminal, renderMarkdown, renderHtml]) {
    const text = render(periodicDocument(report)).replaceAll('\\', '');
    for (const name of [...names, 'shortcut', 'olga', 'clients fail']) expect(text).toContain(name);
  }
  const screen = screenText(periodicScreen(report));
  const words = screen.replaceAll(/\s+/g, ' ');
  expect(screen.trimEnd().split('\n').length).toBeLessThanOrEqual(36);
  expect(words).toMatch(
    /, by \S+eve: .*without approval.*announced by \S+ann: \S+olga joined the role operators/,
  );
  expect(words).toContain(`and ${32 - (words.split('Activate policy').length - 1)} more; --details`);
  expect(words).toContain(`Roll back rotation k, by ${id('bob')}: clients fail`);
});

it('shows the removal of an administrator on the screen, although the same change adds another', async () => {
  const log = await openLog();
  await log.manifest('A', 'root');
  await log.manifest('B', 'frank');
  const screen = screenText(periodicScreen(await log.report())).replaceAll(/\s+/g, ' ');
  expect(screen).toContain(`${id('frank')} became an administrator (and 1 more in this change)`);
  expect(screen).toContain(`Removed administrators: ${id('root')}`);
});

it('keeps the mark of a grant to oneself on the screen, although the sentence is too long for it', async () => {
  const log = await openLog();
  const allow = { methods: ['Admin.*', 'Audit.*', 'Approvals.List', 'Approvals.Withdraw'] };
  await log.activate({}, { roles: [{ ...role('support', 'eve'), allow }] }, { by: id('eve') });
  const screen = screenText(periodicScreen(await log.report())).replaceAll(/\s+/g, ' ');
  expect(screen).toMatch(/eve joined the role support, and so can call Admin\.\*.* \(a grant to oneself\)/);
});

it('says that the rest of the refusals are other reasons', async () => {
  const log = await openLog();
  for (const reason of ['POLICY_DENIED', 'RATE_LIMITED', 'FROZEN']) {
    await log.append({
      kind: 'key-use',
      operation: 'sign',
      subject: id('job'),
      decision: 'deny',
      performed: 'no',
      reason,
    });
  }
  expect(screenText(periodicScreen(await log.report()))).toContain('(1) and 1 other reason');
});

it.each(['the reload', 'the watcher', 'a restart'])(
  'names a new administrator and the author once, if %s applies the edit',
  async (first) => {
    const log = await openLog();
    const apply = () => log.manifest('B', 'root', 'frank');
    const detail = (by: string) => ({ by, changes: `administrators: +${id('frank')}` });
    const configure = (by: string) =>
      log.audited({ subject: 'lastmile', operation: 'configure', detail: detail(by) }, apply);
    const reload = (run) => log.audited({ subject: id('ann'), operation: 'Admin.ReloadConfiguration' }, run);
    await log.manifest('A', 'root');
    await log.announce('ann', 'A', 'B');
    if (first === 'the reload') await reload(() => configure(id('ann')));
    if (first === 'a restart') await apply();
    if (first === 'the watcher') {
      await configure('file change');
      await reload(async () => undefined);
    }
    const changes = await log.changes();
    expect(changes.filter(({ lines }) => lines.length > 0)).toHaveLength(1);
    expect(changes[0]).toMatchObject({
      by: id('ann'),
      author: `announced by ${id('ann')}`,
      risks: [{ danger: 'new-administrator', who: id('frank') }],
    });
  },
);

it('counts an announcement once, and not if it is late or withdrawn', async () => {
  const log = await openLog();
  await log.manifest('A');
  await log.announce('ann', 'A', 'B');
  await log.manifest('B');
  await log.manifest('A');
  await log.announce('late', 'B', 'A');
  await log.announce('bob', 'A', 'B');
  await log.announce('bob', 'A', 'B', { withdrawn: true });
  await log.manifest('B');
  const unknown = 'an unknown author of the files';
  expect((await log.changes()).map(({ author }) => author)).toEqual([
    unknown,
    unknown,
    `announced by ${id('ann')}`,
  ]);
});
