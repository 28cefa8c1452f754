// @module-tag slow

/** Compiles key dossiers on a real broker, and verifies their receipts after it has stopped. */

import { appendFile, readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { ADMINISTRATOR } from '../../../broker/server/dev/demo-identities.ts';
import { makeLogSigner } from '../../fakes/audit/log-signer.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { BILLING, PAYMENTS } from '../../fakes/instance/instance-clients.ts';
import { openLogOf } from '../../fakes/instance/instance-log.ts';
import { type InstancePerson, makePerson } from '../../fakes/instance/instance-people.ts';
import { guardingOnlyYaml } from '../../fakes/policy/lifecycle-methods.ts';

const KEY = 'payments/jwt';
const MARKUP = '<script>alert(1)</script> | [x](http://a) -----BEGIN LASTMILE RECEIPTS-----';
const FILES = ['dossier.md', 'dossier.html', 'dossier.json'];
let instance: RunningInstance;
let alice: InstancePerson;

const path = (name) => join(instance.directory, name);
const offline = (line, ...more) => typeIn(instance.directory, [...line.split(' '), ...more], 'message');
const run = (line, ...more) => offline(line, ...more, '--instance', instance.directory);
const verify = (file, key = '@log.vkey') => offline(`audit verify --dossier ${file} --verifier-key ${key}`);

async function done(line, ...more) {
  const { code, out, err } = await run(line, ...more);
  expect(code, `${line}: ${err}`).toBe(0);
  return out;
}

beforeAll(async () => {
  instance = await startInstance({
    async prepare(directory) {
      alice = await makePerson(directory, 'alice');
      await makePerson(directory, 'scoped');
      const file = join(directory, 'policy.yaml');
      const role = `roles:
  - { id: scoped, members: [spiffe://example.org/human/scoped], allow: { methods: ["Audit.*"], scope: { keys: ["billing/**"] } } }
`;
      await writeFile(file, (await readFile(file, 'utf8')).replace('roles:\n', role));
      await appendFile(
        file,
        `approvers:\n${alice.block}groups: { custodians: [alice] }
lifecycle:
  - { id: custody, ${guardingOnlyYaml(['Admin.CreateKey'])}, keys: ["vault/**"], quorum: { approvals: 1, of: custodians, within: 1h } }
`,
      );
    },
  });
  await done(`sign ${KEY} --as payments`);
  await run(`sign ${KEY} --as billing`);
  await done(`freeze key ${KEY} --reason`, MARKUP);
  await done(`unfreeze key ${KEY} --reason INC-1`);
  await done(`keys prepare ${KEY} --reason INC-1`);
  await done('audit reconcile');
  await writeFile(path('log.vkey'), await done('audit verifier-key'));
});
afterAll(() => instance?.stop());

it('`keys dossier` lists every key version, and gives the verdict "unproven" for a key on a software token', async () => {
  const dossier = JSON.parse(await done(`keys dossier ${KEY} --json --as auditor`));
  expect(dossier).toMatchObject({
    verdict: 'unproven',
    gaps: [],
    versions: [{ version: 1 }, { version: 2, state: 'pre-activation' }],
    users: [{ workload: PAYMENTS, operation: 'sign', count: 1 }],
    denials: [{ workload: BILLING, reason: 'POLICY_DENIED' }],
  });
  expect(dossier.events.slice(-3)).toMatchObject([
    { operation: 'Admin.Freeze', reason: MARKUP },
    { operation: 'Admin.Unfreeze' },
    { operation: 'Admin.PrepareKeyVersion', version: 2, by: ADMINISTRATOR, outcome: 'done' },
  ]);
  expect(dossier.reconciliation.reduce((sum, { calls }) => sum + calls.entries, 0)).toBe(1);
  expect(dossier.reconciliation).toMatchObject(Array(2).fill({ lastLeaf: expect.any(Number) }));
  expect(dossier.unproven.join()).not.toContain('records its creation');
  expect(dossier.unproven.join('\n')).toMatch(/software token.*Direct use of token/s);
});

it("`keys dossier` names the approver of a key's creation and includes a receipt for the vote", async () => {
  const create = 'keys create vault/root --purpose sign --algorithm ES256 --token a --json';
  const { approval } = JSON.parse((await run(create)).err).error;
  await done(`approvals approve ${approval} --as alice --yes --jws-key`, alice.keyFile);
  await done(create);
  const { events, receipts } = JSON.parse(await done('keys dossier vault/root --json'));
  expect(events).toMatchObject([{ error: 'APPROVAL_REQUIRED' }, { approvers: [{ approver: 'alice' }] }]);
  expect(receipts.map(({ leaf }) => leaf)).toContain(events[1].approvers[0].leaf);
  expect(await done('keys dossier vault/root')).toContain('Create key vault/root');
  const { refused } = JSON.parse(await done('audit report --json --as auditor'));
  const reasons = refused.map(({ reason }) => reason);
  expect(reasons).toContain('POLICY_DENIED');
  expect(reasons).not.toContain('APPROVAL_REQUIRED');
});

it('`keys dossier` says that it omits the commands that a role or a freeze stopped, which `audit query` lists', async () => {
  const rotate = 'keys rotate vault/root --reason INC-2 --as alice';
  const stopped = [await run(rotate)];
  await done(`freeze workload ${alice.spiffeId} --reason INC-2`);
  stopped.push(await run(rotate));
  await done(`unfreeze workload ${alice.spiffeId} --reason INC-2`);
  expect(stopped.map(({ err }) => /POLICY_DENIED|FROZEN/.exec(err)?.[0])).toEqual([
    'POLICY_DENIED',
    'FROZEN',
  ]);

  const dossier = await done('keys dossier vault/root --format markdown');
  expect(dossier).toContain('This log records no denied use of the key.');
  expect(dossier).toContain('is logged without its key');
  const attempts = await done('audit query --operation Admin.RotateKey --decision deny --count');
  expect(Number(attempts)).toBe(2);
});

it.each([
  ['scoped', KEY, /may not call Admin.GetKey/],
  ['scoped', 'billing/typo', /check its name/],
  ['scoped', KEY, /only part of the/],
])(
  '`keys dossier` marks its report on a key as incomplete when the %s role asks about %s',
  async (profile, key, gap) => {
    const { code, out } = await run(`keys dossier ${key} --as ${profile} --json`);
    expect(code).toBe(5);
    expect(JSON.parse(out)).toMatchObject({
      verdict: 'incomplete',
      gaps: expect.arrayContaining([expect.stringMatching(gap)]),
    });
  },
);

it('`keys dossier` rejects an unknown key, and a key name with an @version suffix', async () => {
  expect(await run('keys dossier payments/typo')).toMatchObject({ code: 1, out: '' });
  expect(await run(`keys dossier ${KEY}@1`)).toMatchObject({ code: 2, out: '' });
});

it('lists the reconciliation findings about the key and its tokens, with their acknowledgement', async () => {
  const { tokens } = JSON.parse(await done(`keys dossier ${KEY} --json`));
  const { serial: token, name } = tokens[0];
  await instance.end();
  const log = await openLogOf(instance.directory);
  for (const [key, serial] of [
    [KEY, token],
    [undefined, token],
    ['payments/data', token],
    [undefined, 'other'],
  ])
    await log.append({
      kind: 'token',
      subject: 'lastmile',
      operation: 'reconcile-finding',
      decision: 'deny',
      ...(key && { key, version: 1 }),
      detail: { finding: 'around-the-broker', count: 3, token: serial, name, ckaId: '' },
    });
  await log.close();
  instance = await instance.serveAgain();
  await done(`audit acknowledge ${name} --reason CHG-1`);
  const acknowledged = { leaf: expect.any(Number) };
  expect(JSON.parse(await done(`keys dossier ${KEY} --json`))).toMatchObject({
    verdict: 'concerns',
    findings: [
      {
        text: expect.stringContaining(`direct HSM access: ${KEY}@1 on token ${name}: 3 calls`),
        acknowledged,
      },
      { text: expect.stringContaining(`direct HSM access: token ${name}: 3 calls`), acknowledged },
    ],
  });
});

it('`keys dossier` reports that a key version was marked compromised, even if it is still allowed to decrypt', async () => {
  await done('keys compromise payments/data@1 --still-decrypt --reason INC-2');
  expect(await done('keys dossier payments/data')).toContain('Version 1 was marked compromised');
});

it('`keys dossier` reports a compromised key version, and escapes HTML in operator-supplied text', async () => {
  await done(`keys compromise ${KEY}@1 --reason INC-2`);
  for (const file of FILES) await done(`keys dossier ${KEY} --out ${file}`);
  const html = await readFile(path('dossier.html'), 'utf8');
  expect(html).toContain('Version 1 was marked compromised');
  expect(html).toMatch(/&(lt|#60);script/);
  expect(html).not.toContain('<script>alert');
});

it("a key's history report (`keys dossier`) verifies offline as Markdown, HTML or JSON, with a receipt for each cited entry", async () => {
  await instance.end();
  const markdown = await readFile(path('dossier.md'), 'utf8');
  const cited = [...markdown.matchAll(/#(\d+)\b/g)].map(([, leaf]) => leaf);
  expect(cited.length).toBeGreaterThan(8);
  for (const file of FILES) {
    const { code, out, err } = await verify(file);
    expect(code, err).toBe(0);
    if (file === 'dossier.md') expect(out.match(/^\d+/gm)).toEqual(expect.arrayContaining(cited));
  }
  expect(await offline(`keys dossier ${KEY} --instance ${instance.directory}`)).toMatchObject({
    code: 3,
    out: '',
  });
});

it("a key's history report (`keys dossier`) fails verification if it is altered, truncated or checked with the wrong public key", async () => {
  const text = await readFile(path('dossier.json'), 'utf8');
  const changed = (change) => {
    const dossier = JSON.parse(text);
    change(dossier.receipts.at(-1), dossier.receipts[0]);
    return JSON.stringify(dossier);
  };
  const markdown = await readFile(path('dossier.md'), 'utf8');
  for (const content of [
    changed((last) => Object.assign(last, { entry: last.entry.replace('"time":"2', '"time":"1') })),
    changed((last, first) => Object.assign(last, { receipt: first.receipt })),
    changed((last) =>
      Object.assign(last, { receipt: last.receipt.replace(/\n\n(.+)\n\d+/, '\n\n$1\n99999') }),
    ),
    markdown.slice(0, -500),
  ]) {
    await writeFile(path('changed'), content);
    expect(await verify('changed')).toMatchObject({ code: 4, out: '' });
  }
  const other = makeLogSigner('example.org/lastmile/development').verifierKey;
  expect((await verify('dossier.json', other)).code).toBe(4);
  expect((await offline('audit verify --dossier dossier.json')).code).toBe(2);
  expect((await verify('policy.yaml')).code).toBe(2);
});

it('the `keys dossier` report lists a quarantined token, and notes missing receipts if that token signs the audit log', async () => {
  const { tokens } = JSON.parse(await readFile(path('dossier.json'), 'utf8'));
  const detail = { token: tokens.find(({ name }) => name === 'a').serial, finding: 'a wrong signature' };
  const log = await openLogOf(instance.directory);
  await log.append({ kind: 'token', subject: 'lastmile', operation: 'quarantine', decision: 'deny', detail });
  await log.close();
  instance = await instance.serveAgain();
  await done(`freeze key ${KEY} --reason INC-3`);
  const { code, out, err } = await run(`keys dossier ${KEY} --json`);
  expect(code, err).toBe(5);
  expect(JSON.parse(out)).toMatchObject({
    quarantines: [{ serial: detail.token, finding: detail.finding }],
    gaps: [expect.stringContaining('have no receipt')],
  });
});
