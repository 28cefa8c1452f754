/** The sections on approver keys in the guide and in its reference page, as they are written, under `governance`. */

import { copyFileSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { Person } from '../../fakes/approvals/approval-fixture.ts';
import { words } from '../../fakes/commands/shell-words.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { startInstance } from '../../fakes/instance/instance.ts';
import { PAYMENTS } from '../../fakes/instance/instance-clients.ts';
import { makePerson } from '../../fakes/instance/instance-people.ts';
import { endPolicyWith } from '../../fakes/instance/instance-policy.ts';

const commandsUnder = (page: string, heading: string): RegExpMatchArray =>
  readFileSync(new URL(`../../../${page}`, import.meta.url), 'utf8')
    .replaceAll('/etc/lastmile', '.lastmile')
    .split('\n## ')
    .find((section) => section.startsWith(heading))!
    .match(/(?<=^lastmile ).*/gm)!;

const [apply] = commandsUnder('docs/guides/rotate-credentials.md', 'Approver keys');
const [show, approve] = commandsUnder('docs/guides/rotate-credentials.md', 'Votes of a removed approver key');

it('replacing an approver key drops its vote from an open request, which can still be completed', async () => {
  const instance = await startInstance({
    prepare: async (directory) => {
      const [alice, bob] = [await makePerson(directory, 'alice'), await makePerson(directory, 'bob')];
      await endPolicyWith(
        directory,
        `
  - { id: agreed, workloads: ["${PAYMENTS}"], keys: [agreed/k], operations: [sign], quorum: { approvals: 2, of: both, within: 1h } }
groups: { both: [alice, bob] }
governance: { approvals: 1, of: both, within: 1h }
approvers:\n${alice.block}${bob.block}`,
      );
    },
  });
  onTestFinished(async () => void (await instance.stop()));
  const cwd = dirname(instance.directory);
  symlinkSync(instance.directory, join(cwd, '.lastmile'));
  const run = async (line: string, isDone = true): Promise<string> => {
    const { code, out, err } = await typeIn(cwd, words(line), 'pay 100');
    expect(code === 0, `${line}\n${out}${err}`).toBe(isDone);
    return out + err;
  };
  const idIn = (text: string): string => /\b[0-9a-f]{32}\b/.exec(text)![0];
  const agree = (id: string, who: string) =>
    run(`approvals approve ${id} --as ${who} --jws-key .lastmile/approvers/${who}.pem --yes`);
  const sign = 'sign agreed/k - --algorithm ES256 --as payments --json';
  await run('keys create agreed/k --purpose sign --algorithm ES256');
  const id = idIn(await run(sign, false));
  for (const who of ['alice', 'bob']) await agree(id, who);

  const { key, privateKey } = new Person('alice');
  writeFileSync(join(cwd, 'new-key.pem'), privateKey.export({ type: 'pkcs8', format: 'pem' }), {
    mode: 0o600,
  });
  const [file, next] = [join(instance.directory, 'policy.yaml'), join(cwd, 'policy.new.yaml')];
  writeFileSync(
    next,
    readFileSync(file, 'utf8').replace(/(id: alice.*publicKey: )'.*'/, `$1'${key.publicKey}'`),
  );
  copyFileSync(next, file);
  await run('policy reload', false);
  const proposal = await run(apply!, false);
  expect(proposal).toContain('open approvals lose');
  expect(await run(show!.replace('ID', id))).toMatch(/state: +approved/);
  await agree(idIn(proposal), 'bob');
  await run(apply!);

  expect(await run(show!.replace('ID', id))).toMatch(
    /votes: +1 of 2.*no longer counts: signs with a key that is not enrolled/s,
  );
  expect(await run(sign, false)).toContain('1 more no longer counts');
  await expect
    .poll(() => run('audit list --operation Approvals.LoseVote'), { timeout: 30_000, interval: 250 })
    .toContain('approver/alice');
  await run(`${approve!.replace('ID', id)} --yes`);
  const [, leaf] = /"leafIndex": *(\d+)/.exec(await run(sign))!;
  await run(`audit show ${leaf}`);
});
