/** Does what the auditor later asks about: a week of grants, key uses, votes, a rollback and a restart. */

import { hash } from 'node:crypto';
import { expect } from 'vitest';
import { attestationOf, FakeIssuer } from '../../fakes/identity/issuers.ts';
import { eventually, type Site, spiffeId } from '../harness/site.ts';
import { softHsmToken } from '../harness/tokens.ts';

export const INVOICES = spiffeId('invoices');
export const RELEASE_JOB = spiffeId('github/65/74');
export const COMMIT = hash('sha1', 'the released commit');
export const IMAGE_DIGEST = hash('sha256', 'image');
export const REJECTION = 'built from an unreviewed branch';
export const ROLLBACK = 'a verifier rejects the new key';
const APPROVERS = ['ann', 'bob', 'cyd'];
const github = new FakeIssuer('github');

export const approve = (site: Site, name: string, id: string) =>
  site.as(name).run(`approvals approve ${id} --ssh-key ${name}.key --yes`);

export const signRelease = (site: Site, file: string) =>
  site.attempt(
    `ID_TOKEN=${github.mint({ sha: COMMIT })} lastmile sign release/code ${file} --out release.sig --as job`,
  );

/** Returns the id of the approval request. */
export async function requestRelease(site: Site, file: string): Promise<string> {
  site.write(file, file);
  const { err } = await signRelease(site, file);
  expect(err).toContain('APPROVAL_REQUIRED');
  return /\b[0-9a-f]{32}\b/.exec(err)![0];
}

export async function makeHistory(site: Site): Promise<void> {
  await install(site);
  await changeAccess(site);
  await useKeys(site);
  await release(site);
  await rollBack(site);
  await site.restart();
  await eventually(() => site.as('checkout').run('encrypt cards/pan < message > later.sealed'));
}

async function install(site: Site): Promise<void> {
  await site.init(softHsmToken(site, 'a', 0));
  for (const name of ['dana', 'erin', 'frank', 'invoices', ...APPROVERS]) await site.addIdentity(name);
  for (const name of APPROVERS) await site.run(`ssh-keygen -q -t ed25519 -N '' -f ${name}.key`);
  await site.addWorkload('payments', ['sign']);
  await site.addWorkload('refunds', ['sign'], {
    keys: ['payments/jwt'],
    limits: [{ max: 50, per: '1d', by: 'key' }],
  });
  await site.addWorkload('checkout', ['encrypt', 'decrypt'], { keys: ['cards/pan'] });
  await site.addWorkload('support', ['decrypt'], { keys: ['cards/pan'] });
  await site.addWorkload('hotfix', ['sign'], {
    keys: ['release/code'],
    emergency: true,
    limits: [{ max: 3, per: '1d', by: 'key' }],
  });
  site.editConfig((config) => {
    config.attestation = attestationOf(site.path('.lastmile'), [github]);
  });
  site.editPolicy((policy) => {
    const quorum = { approvals: 2, of: 'security', within: '1h' };
    policy.rules.push({
      id: 'release',
      workloads: [RELEASE_JOB],
      keys: ['release/*'],
      operations: ['sign'],
      quorum: { ...quorum, bind: ['run_id', 'sha'] },
    });
    policy.keys = [{ id: 'scheduled', keys: ['payments/*', 'release/*'], rotation: { every: '90d' } }];
    policy.lifecycle = [
      {
        id: 'keep-cards',
        methods: ['Admin.DestroyKeyVersion'],
        keys: ['cards/*', 'release/*', 'payments/jwt'],
        quorum,
      },
    ];
    policy.roles[0].members.push(spiffeId('dana'));
    policy.groups = { security: APPROVERS };
    policy.approvers = APPROVERS.map((id) => {
      const publicKey = site.read(`${id}.key.pub`).toString().trim();
      return { id, spiffeId: spiffeId(id), keys: [{ method: 'sshsig', publicKey }] };
    });
  });
  await site.start();
  await eventually(() => site.run(site.printedStep('keys create lastmile/log')));
  await site.run(site.printedStep('audit verifier-key'));
  for (const key of ['payments/jwt', 'payments/old', 'release/code']) {
    await site.as('operator').run(`keys create ${key} --purpose sign --algorithm ES256`);
  }
}

async function changeAccess(site: Site): Promise<void> {
  const operator = site.as('operator');
  await operator.run('client add erin --role auditors');
  await site.as('dana').run(`workload add invoices --spiffe-id ${INVOICES} --key payments/jwt --allow sign`);
  await operator.run('policy reload');
  await site.addIdentity('olga');
  await site.as('dana').run('client add olga --role operators');
  await operator.run('client add frank --role administrators');
  await site.as('frank').run('keys create cards/pan --purpose encrypt --algorithm A256GCM');
}

async function useKeys(site: Site): Promise<void> {
  site.write('message', 'a message');
  for (const name of ['payments', 'invoices', 'invoices', 'refunds'])
    await site.as(name).run('sign payments/jwt < message');
  expect((await site.as('invoices').attempt('sign payments/old --algorithm ES256 < message')).err).toContain(
    'POLICY_DENIED',
  );

  await site.as('checkout').run('encrypt cards/pan < message > card.sealed');
  for (const name of ['checkout', 'checkout', 'support'])
    await site.as(name).run('decrypt cards/pan < card.sealed');
  site.editPolicy((policy) => {
    policy.rules = policy.rules.filter(({ id }) => id !== 'support');
  });
  await site.as('operator').run('policy reload');
  expect((await site.as('support').attempt('decrypt cards/pan < card.sealed')).err).toContain(
    'POLICY_DENIED',
  );
}

/** One release is approved, one is rejected, and one skips approval. */
async function release(site: Site): Promise<void> {
  const { target, brokerId, trustBundle } = JSON.parse(
    site.read('.lastmile/client/operator.json').toString(),
  );
  const evidence = { from: 'variable', name: 'ID_TOKEN' };
  site.write(
    '.lastmile/client/job.json',
    JSON.stringify({ target, brokerId, trustBundle, key: 'job.key', evidence }),
  );

  const approved = await requestRelease(site, 'image');
  await approve(site, 'ann', approved);
  await approve(site, 'bob', approved);
  expect(await signRelease(site, 'image')).toMatchObject({ code: 0 });
  await site.as('cyd').run(`approvals reject ${await requestRelease(site, 'draft')} --reason '${REJECTION}'`);
  await site.as('hotfix').run("sign release/code --emergency --reason 'outage 7' < message");
}

/** Version 2 of payments/jwt signs twice. */
async function rollBack(site: Site): Promise<void> {
  const dana = site.as('dana');
  await dana.run('keys rotate payments/jwt --overlap 0s --no-wait --keep 1d --reason scheduled');
  await eventually(async () => {
    expect(await dana.json('keys show payments/jwt')).toContainEqual(
      expect.objectContaining({ version: 2, state: 'active' }),
    );
  });
  for (const name of ['payments', 'payments']) await site.as(name).run('sign payments/jwt < message');
  await site.as('olga').run(`keys rotation roll-back payments/jwt --reason '${ROLLBACK}'`);
}
