/** Changes the policy of a single broker without `governance`, from its host and from a directory with only a profile. */

import {
  appendFileSync,
  cpSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { Guide } from '../../fakes/commands/guide.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { PAYMENTS } from '../../fakes/instance/instance-clients.ts';
import { makePerson } from '../../fakes/instance/instance-people.ts';
import { endPolicyWith } from '../../fakes/instance/instance-policy.ts';

const OPERATOR = 'spiffe://example.org/human/operator';
let instance: RunningInstance;
let cwd: string;

const attempt = (line: string, directory = instance.directory) =>
  typeIn(cwd, line.split(' '), '', { LASTMILE_INSTANCE: directory });
async function run(line: string, directory?: string): Promise<string> {
  const { code, out, err } = await attempt(line, directory);
  expect(code, `${line}\n${out}${err}`).toBe(0);
  return out;
}
const active = () => run('policy show');
const edit = (file: string, from: string, to: string) =>
  writeFileSync(join(cwd, file), readFileSync(join(cwd, file), 'utf8').replace(from, to));
const vote = (id: string) =>
  run(`approvals approve ${id} --as ann --jws-key ${instance.directory}/approvers/ann.pem --yes`);
const openRequests = async () =>
  JSON.parse(await run('approvals list --json')).map(({ id }: { id: string }) => id);

/** Writes a copy of the active policy in which a quorum's approvals last longer. */
async function loosen(file: string): Promise<void> {
  await run(`policy show --out ${file}`);
  const [term = '', hours] = /of: guards, within: (\d+)h/.exec(await active()) ?? [];
  edit(file, term, `of: guards, within: ${Number(hours) + 1}h`);
}

async function askForVotes(line: string): Promise<string> {
  const { code, err } = await attempt(`${line} --json`);
  const { error } = JSON.parse(err);
  expect([code, error.reason], err).toEqual([1, 'APPROVAL_REQUIRED']);
  return error.approval;
}

beforeAll(async () => {
  instance = await startInstance({
    async prepare(directory) {
      const { block } = await makePerson(directory, 'ann');
      await endPolicyWith(
        directory,
        `
  - { id: workload.job.a, workloads: ["${PAYMENTS}"], keys: [a/k], operations: [sign], quorum: { approvals: 1, of: guards, within: 1h } }
groups: { guards: [ann] }
approvers:\n${block}`,
      );
    },
  });
  cwd = dirname(instance.directory);
  for (const name of ['client', 'pki']) {
    cpSync(join(instance.directory, name), join(cwd, 'remote', name), { recursive: true });
  }
});
afterAll(() => instance?.stop());

it('activates a file from another machine, with its author and reason, and then has nothing to do', async () => {
  await run('policy show --out next.yaml', 'remote');
  edit('next.yaml', 'id: payments-signs', 'id: payments-mints');
  expect(await run('policy apply next.yaml --reason CHG-1', 'remote')).toMatch(/^ +rule payments-/m);
  expect(await active()).toContain('payments-mints');
  expect(await run('policy history --limit 1')).toMatch(new RegExp(`^by: +${OPERATOR}\nreason: +CHG-1`, 'm'));
  const again = await run('policy apply next.yaml --reason CHG-1 --json', 'remote');
  expect(JSON.parse(again)).toMatchObject({ changed: false });
});

it('refuses a file that would undo a later removal, until it is made again or its record is deleted', async () => {
  await run('workload add orders --key orders/jwt --allow sign');
  for (const file of ['remade.yaml', 'stale.yaml']) await run(`policy show --out ${file}`);
  appendFileSync(join(cwd, 'stale.yaml'), '# an hour of work\n');
  await run('workload remove orders', 'remote');
  for (const verb of ['apply', 'propose']) {
    expect(await attempt(`policy ${verb} stale.yaml --reason late`)).toMatchObject({
      code: 1,
      err: expect.stringContaining('stale.yaml is outdated'),
    });
  }
  writeFileSync(join(cwd, 'remade.yaml'), `${await active()}# again\n`);
  await run('policy apply remade.yaml --reason again');
  expect(await active()).not.toContain('workload.orders');
  rmSync(join(cwd, '.stale.yaml.base'));
  expect(await run('policy apply stale.yaml --reason meant')).toMatch(/workload\/orders gains sign/);
});

it('says whose votes a change needs, and activates it when it is repeated after them', async () => {
  await loosen('next.yaml');
  const line = 'policy apply next.yaml --reason longer';
  const { out } = await attempt(line);
  expect(out).toMatch(/weakens: +the quorum of workload\.job\.a.*still needs: +1 approval of guards/s);
  const approval = await askForVotes(line);
  expect(out).toContain(`lastmile approvals approve ${approval}`);
  await vote(approval);
  await run(line);
  expect(await active()).toContain('within: 2h');
});

it('does not propose a file again after a removal that came between its votes and its repeat', async () => {
  await loosen('next.yaml');
  rmSync(join(cwd, '.next.yaml.base'));
  await vote(await askForVotes('policy apply next.yaml --reason longer'));
  await run('workload remove orders');
  expect((await attempt('policy apply next.yaml --reason longer')).err).toContain('since the file was made');
  rmSync(join(cwd, '.next.yaml.base'));
  expect((await attempt('policy apply next.yaml --reason longer')).err).toContain(
    'since the file was proposed',
  );
  expect(await active()).not.toContain('workload.orders');
});

it('waits for the votes, and stops at a rejection', async () => {
  const line = 'policy apply next.yaml --reason waiting';
  await loosen('next.yaml');
  const approval = await askForVotes(line);
  expect((await attempt(`${line} --wait-for-approval 1s`)).err).toContain('APPROVAL_REQUIRED');
  const waiting = run(`${line} --wait-for-approval 5m`);
  await vote(approval);
  await waiting;
  expect(await active()).toContain('within: 3h');

  await loosen('next.yaml');
  const refused = attempt(`${line} --wait-for-approval 5m`);
  await expect.poll(openRequests, { timeout: 30_000 }).toHaveLength(1);
  await run(`approvals reject ${(await openRequests())[0]} --as ann --reason no`);
  expect(await refused).toMatchObject({ code: 1, err: expect.stringContaining('rejected: no') });
});

it('overrides a quorum as the runbook says, and the reports show that', async () => {
  await loosen('policy.new.yaml');
  const env = { LASTMILE_INSTANCE: instance.directory };
  await new Guide('docs/runbooks/approver-keys-lost.md', { cwd, env }).follow('Override');
  expect(await active()).toContain('within: 4h');
  const override = /operator, with an override on\s+the\s+broker's\s+host .*workload\.job\.a.*INC-13/s;
  expect(await run('policy history --limit 1')).toMatch(override);
  expect((await attempt('audit report --since 1h --format markdown')).out).toMatch(
    /with an override.*INC-13/,
  );
});

it('`workload remove` asks for the votes of a quorum that it removes, even on the host', async () => {
  const approval = await askForVotes('workload remove job');
  expect(readFileSync(join(instance.directory, 'policy.yaml'), 'utf8')).toContain('workload.job.a');
  await vote(approval);
  await run('workload remove job');
  expect(await active()).not.toContain('workload.job.a');
});

it('takes no edit of a file that lags, and an immediate one of a file that a command has updated', async () => {
  const file = join(instance.directory, 'policy.yaml');
  await run('workload add orders --key orders/jwt --allow sign');
  const before = await active();
  // The name is so long that the broker cannot create the temporary file for the atomic replacement.
  const target = join(instance.directory, 'p'.repeat(255));
  renameSync(file, target);
  symlinkSync(target, file);
  await run('workload remove orders', 'remote');
  appendFileSync(file, '# edited\n');
  expect((await attempt('policy reload')).err).toContain('the policy file is outdated');
  expect((await attempt('status')).out).toContain('would undo a later change');
  expect(await active()).not.toContain('workload.orders');

  renameSync(target, file);
  await run(`policy show --out ${file}`);
  writeFileSync(file, before);
  await run('policy reload');
  expect(await active()).toBe(before);
});
