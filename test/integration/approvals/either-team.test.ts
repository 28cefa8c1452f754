import { spawnSync } from 'node:child_process';
import { appendFile, copyFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { PAYMENTS } from '../../fakes/instance/instance-clients.ts';
import { makePerson } from '../../fakes/instance/instance-people.ts';
import { endPolicyWith } from '../../fakes/instance/instance-policy.ts';
import { guardingOnlyYaml } from '../../fakes/policy/lifecycle-methods.ts';

const PYTHON_VERIFIER = join(import.meta.dirname, '../../../deploy/examples/python/verify_bundle.py');
let instance: RunningInstance;
const offline = (line: string) => typeIn(instance.directory, line.split(' '));
const type = (line: string) => offline(`${line} --instance ${instance.directory}`);
const sign = (key: string) => `sign ${key} release.txt --algorithm ES256 --out release.sig --as payments`;
const create = (key: string) => `keys create ${key} --purpose sign --algorithm ES256`;
const ask = async (line: string) => JSON.parse((await type(`${line} --json`)).err).error.approval;
const approve = async (id: string, as: string) =>
  (await type(`approvals approve ${id} --as ${as} --jws-key approvers/${as}.pem --yes`)).out;

async function prepare(directory: string) {
  let approvers = '';
  for (const name of ['cy', 'eve', 'ed']) approvers += (await makePerson(directory, name)).block;
  await writeFile(join(directory, 'release.txt'), 'release 1.0');
  const quorum = (wait: string) =>
    `{ any: [{ approvals: 2, of: engineering }, { approvals: 1, of: ciso }], wait: ${wait}, within: 4h }`;
  await endPolicyWith(
    directory,
    `  - { id: soon, workloads: ["${PAYMENTS}"], keys: [r/soon], operations: [sign], quorum: ${quorum('1s')} }
  - { id: later, workloads: ["${PAYMENTS}"], keys: [r/later], operations: [sign], quorum: ${quorum('1h')} }
lifecycle:
  - { id: new-keys, ${guardingOnlyYaml(['Admin.CreateKey'])}, keys: [r/guarded], quorum: ${quorum('1h')} }
governance: ${quorum('1s')}
groups: { ciso: [cy], engineering: [eve, ed] }
approvers:
${approvers}`,
  );
}

beforeAll(async () => {
  instance = await startInstance({ prepare });
  for (const key of ['r/soon', 'r/later']) expect((await type(create(key))).code).toBe(0);
});
afterAll(() => instance?.stop());

it('signs after two engineers and a wait, and proves that offline', async () => {
  const id = await ask(sign('r/soon'));
  expect(await approve(id, 'eve')).toContain(
    'still needs either 1 approval of engineering, or 1 approval of ciso',
  );
  expect((await type('approvals list --as cy')).out).toContain('1 of 2 (needs engineering:1;ciso:1)');
  expect((await type(`approvals show ${id} --as cy`)).out).toMatch(/needs: +either .*\nthen waits: 1s/);
  await approve(id, 'ed');
  expect(await type(`${sign('r/soon')} --wait-for-approval 1m`)).toMatchObject({ code: 0 });
  expect((await type(`approvals show ${id} --as cy`)).out).toMatch(/votes: +2 of 2/);

  await type(`audit bundle --workload ${PAYMENTS} --from 1h --as auditor --out bundle`);
  await type('audit verifier-key --as auditor --out log.vkey');
  expect(await offline('audit verify bundle --verifier-key @log.vkey --approvals')).toMatchObject({
    code: 0,
  });
  const python = spawnSync('python3', ['-I', PYTHON_VERIFIER, 'bundle', '--verifier-key', 'log.vkey'], {
    cwd: instance.directory,
    encoding: 'utf8',
  });
  expect(python).toMatchObject({ status: 0, stdout: expect.stringContaining('the approvals of 1 of them') });
});

it.each([`${sign('r/later')} --wait-for-approval 1s`, create('r/guarded')])(
  'an engineer vetoes what the CISO approved during the wait: %s',
  async (line) => {
    const id = /\b[0-9a-f]{32}\b/.exec((await type(line)).err)[0];
    expect(await approve(id, 'cy')).toContain('the request is open (the waiting period ends at');
    expect((await type(line)).err).toMatch(/the waiting period ends at .*\nnext: no more votes are needed/);
    expect((await type(`approvals reject ${id} --reason untested --as eve`)).code).toBe(0);
    expect((await type(`approvals wait ${id} --as cy`)).code).toBe(1);
  },
);

it('activates a policy after the CISO and a wait', async () => {
  await copyFile(join(instance.directory, 'policy.yaml'), join(instance.directory, 'next.yaml'));
  await appendFile(join(instance.directory, 'next.yaml'), '# reviewed\n');
  const { out } = await type('policy propose next.yaml --reason review');
  const id = /\b[0-9a-f]{32}\b/.exec(out)[0];
  expect(await approve(id, 'cy')).toContain('1 of 1 approvals received');
  expect((await type(`approvals show ${id} --as cy`)).out).toContain('then waits: 1s');
  expect((await type(`approvals wait ${id} --as cy`)).code).toBe(0);
  expect(await type(`policy activate --hash ${/--hash (\S+)/.exec(out)[1]} --reason review`)).toMatchObject({
    code: 0,
  });
});
