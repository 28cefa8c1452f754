/**
 * An operator follows docs/guides/retire-keys.md to destroy an encryption version. A forgotten copy of a ciphertext and
 * a restore each stop that, until two approvers accept the loss. The tests build on each other.
 */

import { afterAll, beforeAll, expect, it } from 'vitest';
import { probe } from '../fakes/monitoring/scraper.ts';
import { eventually, Site, spiffeId } from './harness/site.ts';
import { softHsmToken } from './harness/tokens.ts';

const KEY = 'orders/cards';
const DESTROY = `keys destroy ${KEY}@1 --reason yearly`;
const APPROVERS = ['alice', 'bob'];

let site: Site;
let operator: ReturnType<Site['as']>;
let orders: ReturnType<Site['as']>;

async function start(): Promise<void> {
  await site.start();
  await eventually(async () =>
    expect(await operator.json('tokens list')).toMatchObject([{ state: 'ready' }]),
  );
}

async function expectStillRead(count: number): Promise<void> {
  await eventually(async () => {
    const [, metrics] = await probe(site.broker, '/metrics');
    expect(metrics.split('\n')).toContain(`lastmile_destructions_still_read ${count}`);
  });
}

/** Returns the command that `status` advises. */
async function expectHeld(): Promise<string> {
  await expectStillRead(1);
  const { out, err } = await operator.attempt('status');
  expect(out + err).toContain(`${spiffeId('orders')} was refused a decryption`);
  return advised('keys resume', out + err);
}

function advised(words: string, output: string): string {
  expect(output).toContain(`lastmile ${words} `);
  return `${new RegExp(`${words} .*?--reason`).exec(output)[0]} advised`;
}

async function awaitedApproval(command: string): Promise<string> {
  const { error } = JSON.parse((await operator.attempt(`${command} --json`)).err);
  expect(error, error.message).toMatchObject({ reason: 'APPROVAL_REQUIRED' });
  return error.metadata.approval;
}

const approve = (name: string, id: string) =>
  site.as(name).run(`approvals approve ${id} --ssh-key ${name}.key --yes`);

beforeAll(async () => {
  site = await Site.create();
  operator = site.as('operator');
  await site.init(softHsmToken(site, 'a', 0));
  orders = await site.addWorkload('orders', ['encrypt', 'decrypt', 're-encrypt']);
  for (const name of APPROVERS) {
    await site.addIdentity(name);
    await site.run(`ssh-keygen -q -t ed25519 -N '' -f ${name}.key`);
  }
  site.editConfig(({ listen }) => {
    listen.metrics = '127.0.0.1:0';
  });
  await start();
  await site.run(site.printedStep('keys create lastmile/log'));
  await site.run(site.printedStep('audit verifier-key'));
  await operator.run(`keys create ${KEY} --purpose encrypt --algorithm A256GCM`);
});

afterAll(() => site?.remove());

it('schedules the destruction once the only known ciphertext is re-encrypted', async () => {
  await orders.run(`encrypt ${KEY} ${site.write('plain', 'a card')} --out card`);
  for (const name of ['copy', 'abandoned']) site.write(name, site.read('card'));
  await operator.run(`keys prepare ${KEY} --reason yearly`);
  await operator.run(`keys activate ${KEY}@2 --reason yearly`);
  await operator.run(`keys deactivate ${KEY}@1 --reason yearly`);
  await orders.run(`decrypt ${KEY} card`);
  await orders.run('re-encrypt card');
  expect(await operator.attempt(DESTROY)).toMatchObject({
    code: 0,
    out: expect.stringContaining('will be destroyed'),
    err: expect.stringContaining(`warning: ${spiffeId('orders')} read ${KEY}@1`),
  });
  await expectStillRead(0);
});

it('refuses once a second copy has been read after the rewrap, until the printed command accepts that', async () => {
  await operator.run(`keys resume ${KEY}@1 --reason unsure`);
  await orders.run(`decrypt ${KEY} copy`);
  const { code, err } = await operator.attempt(DESTROY);
  expect(code).toBe(1);
  const { total, lastRead } = await operator.json(`keys outstanding ${KEY}@1`);
  expect([total, lastRead.workload]).toEqual(['0', spiffeId('orders')]);
  expect(err).toContain(`CONFLICT: ${KEY}@1 is still read: ${lastRead.workload} read it at ${lastRead.at}`);
  expect(await operator.run(advised('keys destroy', err))).toContain('will be destroyed');
});

it('holds the destruction when that copy is read again, and still does after a restart', async () => {
  expect((await orders.attempt(`decrypt ${KEY} copy`)).err).toContain('destroy-scheduled');
  await expectHeld();
  expect(await operator.run(`keys show ${KEY}`)).toMatch(
    /destruction held: .*refused a decryption.*keys resume/,
  );
  await site.stop();
  await start();
  await expectStillRead(1);
});

it("shows the hold to the tenant's owner, who may not run `status`", async () => {
  await site.addIdentity('tess');
  const file = `${site.instance}/policy.yaml`;
  const withoutTenant = site.read(file);
  site.editPolicy((policy) => {
    policy.tenants = [{ id: 'orders', owners: [spiffeId('tess')], workloads: [spiffeId('orders')] }];
  });
  site.write(file, `${site.read(file)}\n--- # tenant orders\n`);
  await operator.run('policy reload');
  const owner = site.as('tess');
  expect((await owner.attempt('status')).err).toContain('POLICY_DENIED');
  expect(await owner.run(`keys show ${KEY}`)).toMatch(
    /destruction held: .*refused a decryption.*keys resume/,
  );
  site.write(file, withoutTenant);
  await operator.run('policy reload');
});

it('is healthy after the printed advice, and the copy decrypts', async () => {
  await operator.run(await expectHeld());
  await orders.run('re-encrypt copy');
  await expectStillRead(0);
  expect(await operator.run('status')).not.toContain('not destroyed yet');
  expect(await orders.run(`decrypt ${KEY} copy`)).toBe('a card');
});

it('refuses to destroy the version after a restore, even if the gap is accepted', async () => {
  await operator.run('backup create backup');
  await operator.run(`keys prepare ${KEY} --reason yearly`);
  await operator.run(`keys activate ${KEY}@3 --reason yearly`);
  await orders.run(`encrypt ${KEY} plain --out after-backup`);
  await site.stop();
  await site.run('mv data lost');
  const restored = await site.run('lastmile restore backup --verifier-key @log.vkey --reason journey');
  site.editConfig(({ audit }) => {
    audit.origin = /^origin: +(\S+)/m.exec(restored)[1];
  });
  await start();
  await operator.run('unfreeze rule all-after-restore --reason journey');
  await operator.run(advised('audit accept-gap', (await operator.attempt('audit query')).err));
  await operator.run('audit query');
  expect(await operator.attempt(DESTROY)).toMatchObject({
    code: 1,
    err: expect.stringMatching(/was restored.*--despite-gaps/),
  });
});

it('refuses to destroy an adopted version, whose ciphertexts the restore hides', async () => {
  await operator.run('keys unknown --adopt --reason restored');
  expect(await operator.attempt(`keys outstanding ${KEY}@3`)).toMatchObject({ code: 5 });
  expect(await operator.attempt(`keys destroy ${KEY}@3 --reason yearly`)).toMatchObject({
    code: 1,
    err: expect.stringMatching(/was restored.*--despite-gaps/),
  });
  expect(await orders.run(`decrypt ${KEY} after-backup`)).toBe('a card');
});

it('destroys the version once both approvers have signed both overrides', async () => {
  site.editPolicy((policy) => {
    policy.approvers = APPROVERS.map((id) => ({
      id,
      spiffeId: spiffeId(id),
      keys: [{ method: 'sshsig', publicKey: site.read(`${id}.key.pub`).toString().trim() }],
    }));
    policy.groups = { security: APPROVERS };
    const quorum = { approvals: 2, of: 'security', within: '1h' };
    policy.lifecycle = [{ id: 'destroy', methods: ['Admin.DestroyKeyVersion'], keys: [KEY], quorum }];
    policy.keys = [{ id: 'cards', keys: [KEY], destroyAfter: '5s' }];
  });
  await operator.run('policy reload');

  // The restored totals count the first ciphertext, but not its re-encryption.
  expect((await operator.attempt(`${DESTROY} --despite-gaps`)).err).toContain('abandon exactly 1');
  const overridden = `${DESTROY} --abandon 1 --despite-gaps --despite-reads`;
  const id = await awaitedApproval(overridden);
  const shown = await site.as('alice').run(`approvals show ${id}`);
  for (const signed of ['despiteGaps', 'despiteReads', 'without']) expect(shown).toContain(signed);
  await approve('alice', id);
  expect(await awaitedApproval(overridden)).toBe(id);
  await approve('bob', id);
  expect(await awaitedApproval(`${DESTROY} --abandon 1 --despite-gaps`)).not.toBe(id);
  await operator.run(overridden);

  // These refusals would hold the destruction without --despite-reads.
  await eventually(async () =>
    expect((await orders.attempt(`decrypt ${KEY} abandoned`)).err).toContain('is destroyed'),
  );
  await expectStillRead(0);
  expect(await orders.run(`decrypt ${KEY} card`)).toBe('a card');
});
