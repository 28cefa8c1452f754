/** Retires old key versions on a real broker, by command and by policy. */

import { appendFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { pinOf } from '../../fakes/commands/pinned-key.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type InstancePerson, makePerson } from '../../fakes/instance/instance-people.ts';
import { startPublishingInstance, trustInstance } from '../../fakes/instance/publishing-instance.ts';

const PATIENT = { timeout: 60_000, interval: 250 };
let instance: Awaited<ReturnType<typeof startPublishingInstance>>;
let alice: InstancePerson;
let trustAsUsual: () => void;

beforeAll(async () => {
  instance = await startPublishingInstance(['publication'], async (directory) => {
    alice = await makePerson(directory, 'alice');
  });
  trustAsUsual = trustInstance(instance.directory);
});
afterAll(async () => {
  trustAsUsual?.();
  await instance?.stop();
});

const run = (line: string) =>
  typeIn(instance.directory, [...line.split(' '), '--instance', instance.directory]);
async function done(line: string): Promise<string> {
  const { code, out, err } = await run(line);
  expect(code, `${line}: ${out}${err}`).toBe(0);
  return out;
}
async function published(): Promise<number> {
  const response = await fetch(`${instance.origin}/payments/jwks.json`);
  return ((await response.json()) as { keys: unknown[] }).keys.length;
}

it('`keys retire` unpublishes old versions, says why it leaves others, and can be undone', async () => {
  await done('keys deactivate minted/rs256@1 minted/mac@1 --reason old');
  expect(await done('keys retire --older-than 1d --reason old')).toMatch(
    /mac@1 left: not a signing key.*\n.*rs256@1 left: not due until/,
  );
  await expect
    .poll(() => done('keys retire --older-than 1s --destroy --dry-run'), PATIENT)
    .toContain('rs256@1 would be scheduled for destruction');
  expect(await published()).toBe(4);
  expect(await run('keys retire typo minted/rs256 --older-than 1s --reason old')).toMatchObject({
    code: 1,
    out: expect.stringMatching(/typo failed: .*no such key.*\nminted\/rs256@1 retired\n/),
  });
  await expect.poll(published, PATIENT).toBe(3);
  expect(await done('keys list')).toContain('deactivated (retired)');
  await done('keys resume minted/rs256@1 --reason needed');
  await expect.poll(published, PATIENT).toBe(4);
  await expect
    .poll(() => done('keys retire --older-than 1s --destroy --reason old'), PATIENT)
    .toContain('rs256@1 scheduled for destruction: after 2');
});

it.each(['--older-than 1d', 'k@1 --older-than 1d --dry-run', '--older-than 9999d --dry-run'])(
  '`keys retire %s` is a usage error',
  async (line) => expect((await run(`keys retire ${line}`)).code).toBe(2),
);

it('the policy retires a version, and destroys it after an approval that the audit log proves', async () => {
  await done('keys deactivate minted/es256@1 --reason old');
  await appendFile(
    join(instance.directory, 'policy.yaml'),
    `    retire: { after: 1s, destroy: true }
    destroyAfter: 1s
approvers:\n${alice.block}groups: { custodians: [alice] }
lifecycle: [{ id: custody, methods: [Admin.DestroyKeyVersion], quorum: { approvals: 1, of: custodians, within: 1h } }]
`,
  );
  await expect.poll(async () => (await run('status')).out, PATIENT).toContain('es256#1 needs approval');
  await expect.poll(published, PATIENT).toBe(2);
  const id = /"id": ?"([^"]+)"/.exec(await done('approvals list --as alice --json'))?.[1];
  await done(`approvals approve ${id} --as alice --yes --jws-key ${alice.keyFile}`);
  await expect.poll(() => done('keys list'), PATIENT).toMatch(/minted\/es256 .*destroyed/);
  const { events } = JSON.parse((await run('keys dossier minted/es256 --json')).out);
  const { leaf } = events.find(({ approvers }) => approvers?.length > 0);
  expect(await done(`audit show ${leaf} --as auditor --policy policy.yaml`)).toContain('alice');
  await done(`audit verify --as auditor ${pinOf(await done('audit verifier-key --as auditor'))}`);
}, 120_000);
