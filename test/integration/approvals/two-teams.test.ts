import { spawnSync } from 'node:child_process';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { PAYMENTS } from '../../fakes/instance/instance-clients.ts';
import { makePerson } from '../../fakes/instance/instance-people.ts';
import { endPolicyWith } from '../../fakes/instance/instance-policy.ts';

const PYTHON_VERIFIER = join(import.meta.dirname, '../../../deploy/examples/python/verify_bundle.py');
const SIGN = 'sign release/code release.txt --algorithm ES256 --as payments';
let instance: RunningInstance;
const offline = (line: string) => typeIn(instance.directory, line.split(' '));
const type = (line: string) => offline(`${line} --instance ${instance.directory}`);

async function prepare(directory: string) {
  let approvers = '';
  for (const name of ['sam', 'sue', 'eve']) approvers += (await makePerson(directory, name)).block;
  await writeFile(join(directory, 'release.txt'), 'release 1.0');
  await endPolicyWith(
    directory,
    `  - id: two-teams
    workloads: ["${PAYMENTS}"]
    keys: [release/code]
    operations: [sign]
    quorum: { all: [{ approvals: 1, of: security }, { approvals: 1, of: engineering }], within: 1h }
groups: { security: [sam, sue], engineering: [eve] }
approvers:
${approvers}`,
  );
}

beforeAll(async () => {
  instance = await startInstance({ prepare });
});
afterAll(() => instance?.stop());

it('signs only with a vote from each team, and proves that offline', async () => {
  expect((await type('keys create release/code --purpose sign --algorithm ES256')).code).toBe(0);
  const { approval, message } = JSON.parse((await type(`${SIGN} --json`)).err).error;
  expect(message).toContain('still needs 1 approval of security and 1 approval of engineering');
  const approve = async (as: string) =>
    (await type(`approvals approve ${approval} --as ${as} --jws-key approvers/${as}.pem --yes`)).out;
  await approve('sam');
  expect(await approve('sue')).toContain('1 of 2 approvals received; still needs 1 approval of engineering');
  expect((await type('approvals list --as eve')).out).toContain('1 of 2 (needs engineering:1)');
  expect((await type(`approvals show ${approval} --as eve`)).out).toMatch(
    /needs: +1 approval of engineering and 1 approval of security\n.*still needs: +1 approval of engineering\n/s,
  );
  expect((await type(`${SIGN} --wait-for-approval 1s`)).err).toContain('(open seats: engineering:1)');
  expect(await approve('eve')).toContain('the request is approved');
  expect((await type(`${SIGN} --json`)).code).toBe(0);
  const csv = await type('audit query --kind key-use --decision allow --format csv --as auditor');
  expect(csv.out).toMatch(/,(eve sam|sam eve),/);
  const tail = 'audit tail --kind key-use --decision allow --limit 1 --format csv --as auditor';
  expect((await type(tail)).out).toBe(csv.out);

  await type(`audit bundle --workload ${PAYMENTS} --from 1h --as auditor --out bundle`);
  await type('audit verifier-key --as auditor --out log.vkey');
  const verified = await offline('audit verify bundle --verifier-key @log.vkey --approvals');
  expect(verified).toMatchObject({
    code: 0,
    out: expect.stringMatching(/approved by: +(eve, sam|sam, eve)\n/),
  });
  const python = spawnSync('python3', ['-I', PYTHON_VERIFIER, 'bundle', '--verifier-key', 'log.vkey'], {
    cwd: instance.directory,
    encoding: 'utf8',
  });
  expect(python).toMatchObject({ status: 0, stdout: expect.stringContaining('the approvals of 1 of them') });
});
