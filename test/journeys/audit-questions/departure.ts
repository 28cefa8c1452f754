/** An administrator who is also an operator and an approver joins, works, leaves, and tries to go on. */

import { expect } from 'vitest';
import { commandsOf } from '../../fakes/commands/guide.ts';
import { eventually, type Site, spiffeId } from '../harness/site.ts';
import { approve, requestRelease, signRelease } from './history.ts';

/** Only the policy says that this is the approver `gus`. */
export const GUS = spiffeId('gkim');
export const LEAVING = 'left the company';

/** Returns a release request that is still open, and has the person's vote. */
export async function joinAndWork(site: Site): Promise<string> {
  const operator = site.as('operator');
  await site.addIdentity('gkim');
  await site.run("ssh-keygen -q -t ed25519 -N '' -f gkim.key");
  for (const role of ['operators', 'administrators']) await operator.run(`client add gkim --role ${role}`);
  site.editPolicy((policy) => {
    const publicKey = site.read('gkim.key.pub').toString().trim();
    policy.approvers.push({ id: 'gus', spiffeId: GUS, keys: [{ method: 'sshsig', publicKey }] });
    policy.groups.security.push('gus');
  });
  await operator.run('policy reload');

  await site.as('gkim').run('keys create billing/jwt --purpose sign --algorithm ES256');
  // The rejection of the job's last request has paused it.
  const request = await eventually(() => requestRelease(site, 'patch'));
  await approve(site, 'gkim', request);
  return request;
}

/** Another administrator types the manual's command. Returns its output. */
export function leave(site: Site): Promise<string> {
  const [command, ...others] = commandsOf(
    site.guide('docs/guides/remove-access.md').take('A person', { erin: 'gus' }),
  );
  expect(others).toEqual([]);
  return site.run(`${command} --as frank`);
}

/** The person has kept their certificate and their key for voting. */
export async function tryToGoOn(site: Site, openRequest: string): Promise<void> {
  const gus = site.as('gkim');
  const attempts = [
    `unfreeze workload ${GUS} --reason back`,
    'keys create billing/other --purpose sign --algorithm ES256',
    `approvals approve ${openRequest} --ssh-key gkim.key --yes`,
  ];
  const expectRefusals = async () => {
    for (const attempt of attempts)
      expect(await gus.attempt(attempt), attempt).toMatchObject({
        code: 1,
        err: expect.stringMatching(/FROZEN|POLICY_DENIED/),
      });
  };
  await expectRefusals();
  await site.restart();
  await eventually(() => site.as('payments').run('sign payments/jwt < message'));
  await expectRefusals();

  // With the person's earlier vote, one more would have released the signature.
  await approve(site, 'ann', await requestRelease(site, 'patch'));
  expect((await signRelease(site, 'patch')).err).toMatch(/APPROVAL_REQUIRED: 1 of 2/);
}
