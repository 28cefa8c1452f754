// @module-tag slow

/** A security team relies on the approvers' diff, the posture check and the impact report of a policy with 300 rules. */

import { randomBytes } from 'node:crypto';
import { createRequire } from 'node:module';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { parse, stringify } from 'yaml';
import type { LastmileClient } from '../../broker/client/client.ts';
import { installedSdk } from './harness/packages.ts';
import { eventually, Site, spiffeId } from './harness/site.ts';
import { softHsmToken } from './harness/tokens.ts';
import { connectOptions } from './rotation/direct.ts';

const POLICY = '.lastmile/policy.yaml';
const RECOVERY_KEY = 'accounts/recovery';
const GUESSES = 10;
const limits = [{ max: 600, per: '1m', by: 'workload' }];

let site: Site;
let operator: ReturnType<Site['as']>;
let firstPolicy: string;

/** Proposes an edit of the first policy, and returns what the approver reads. */
async function propose(edit: Parameters<Site['editPolicy']>[0]) {
  const policy = parse(firstPolicy);
  edit(policy);
  site.write('next.yaml', stringify(policy, { aliasDuplicateObjects: false }));
  const { approval, policyHash } = await operator.json('policy propose next.yaml --reason CHG-7');
  const alice = site.as('alice');
  return {
    shown: await alice.run(`approvals show ${approval}`),
    reject: () => alice.run(`approvals reject ${approval} --reason unwanted`),
    async activate() {
      await alice.run(`approvals approve ${approval} --ssh-key alice.key --yes`);
      await operator.run(`policy activate --hash ${policyHash} --reason CHG-7`);
    },
  };
}

async function posture(exitCode: number): Promise<string> {
  const { code, out, err } = await operator.attempt('audit posture --baseline posture.json');
  expect(code, err + out.slice(0, 3000)).toBe(exitCode);
  return err;
}

beforeAll(async () => {
  site = await Site.create();
  operator = site.as('operator');
  await site.init(softHsmToken(site, 'a', 0));
  await site.addIdentity('alice');
  await site.run("ssh-keygen -q -t ed25519 -N '' -f alice.key");
  await site.addWorkload('accounts', ['encrypt', 'decrypt'], { limits });
  const quorum = { approvals: 1, of: 'security', within: '1h' };
  await site.addWorkload('wallet', ['sign'], { limits, quorum });
  site.editPolicy((policy) => {
    const keys = [{ method: 'sshsig', publicKey: site.read('alice.key.pub').toString().trim() }];
    policy.approvers = [{ id: 'alice', spiffeId: spiffeId('alice'), keys }];
    policy.groups = { security: ['alice'] };
    policy.governance = quorum;
    policy.keys = [{ id: 'recovery', keys: [RECOVERY_KEY], maxDecryptions: GUESSES }];
    for (let i = 1; i <= 300; i++)
      policy.rules.push({
        id: `s${i}`,
        workloads: [spiffeId(`service/s${i}`)],
        keys: [`s${i}/data`],
        operations: i === 300 ? ['encrypt', 'decrypt'] : ['encrypt'],
      });
    policy.rules.push({
      id: 'no-decryption',
      effect: 'deny',
      workloads: [spiffeId('service/*')],
      keys: ['**'],
      operations: ['decrypt'],
    });
  });
  firstPolicy = site.read(POLICY).toString();
  await site.start();
  await eventually(() => operator.run(site.printedStep('keys create lastmile/log').replace('lastmile ', '')));
  await operator.run(site.printedStep('audit verifier-key').replace('lastmile ', ''));
  await operator.run('keys create wallet/hot --purpose sign --algorithm ES256');
  await operator.run(`keys create ${RECOVERY_KEY} --purpose encrypt --algorithm A256GCM`);
});

afterAll(() => site?.remove());

it('the security team saves a baseline, and the unchanged deployment passes', async () => {
  await operator.run('audit posture --out posture.json');
  await posture(0);
});

it('an approver reads that the last of 300 workloads gains `decrypt` when a deny rule is removed', async () => {
  const { shown, reject } = await propose(({ rules }) => rules.pop());
  expect(shown).toContain(`${spiffeId('service/s300')} gains decrypt with s300/data`);
  expect(shown).not.toMatch(/nobody gains|incomplete/);
  await reject();
});

it('posture fails once the wallet loses its quorum, and passes after the roll-back', async () => {
  const removal = await propose(({ rules }) => delete rules.find(({ id }) => id === 'wallet').quorum);
  expect(removal.shown).toContain(`${spiffeId('wallet')} gains wider sign`);
  await removal.activate();
  expect(await posture(1)).toContain('wallet');

  const rollBack = await propose(() => undefined);
  await rollBack.activate();
  await posture(0);
});

it('posture fails once an anomaly signal is turned off, and passes after the roll-back and a restart', async () => {
  const config = site.read('.lastmile/lastmile.yaml');
  site.editConfig((edited) => {
    edited.anomaly_detection = { signals: { 'decryption-spike': 'off' } };
  });
  await operator.run('config reload');
  expect(await posture(1)).toContain('anomaly_detection');

  site.write('.lastmile/lastmile.yaml', config);
  await site.restart();
  await eventually(() => operator.run('status'));
  await posture(0);
});

it("`audit impact` lists the records that a thief's wrong guesses locked, and claims no disclosure", async () => {
  const sdk = createRequire(await installedSdk());
  await using client: LastmileClient = await sdk('lastmile-client').connect(
    connectOptions(site, 'accounts', 'target'),
  );
  const options = { deadlineMs: 100_000 };
  const users = ['user-ada', 'user-ben', 'user-cem'];
  for (const user of users) {
    const own = { key: RECOVERY_KEY, passcode: '271828', encryptionContext: { user } };
    const { record } = await client.escrow({ ...own, secret: 'seed' }, options);
    for (let i = 0; i < GUESSES; i++) {
      const guess = { key: RECOVERY_KEY, ciphertext: record.subarray(16), associatedData: randomBytes(32) };
      await expect(client.decrypt(guess, options)).rejects.toMatchObject({ reason: 'CIPHERTEXT_REJECTED' });
    }
    await expect(client.recover({ ...own, record }, options)).rejects.toMatchObject({
      reason: 'RATE_LIMITED',
    });
  }
  await operator.run(`freeze workload ${spiffeId('accounts')} --reason INC-1`);

  const report = await operator.run(`audit impact --workload ${spiffeId('accounts')}`);
  expect(report).toContain('3 records are locked');
  for (const user of users) expect(report).toContain(user);
  expect(report).not.toContain('data was disclosed');
});

it('after a restore, the reports give no all-clear without the old log, and list the locked records with it', async () => {
  await operator.run('backup create backup');
  await site.stop();
  await site.run('mv data lost');
  const restored = await site.run('lastmile restore backup --verifier-key @log.vkey --reason journey');
  site.editConfig((config) => {
    config.audit.origin = /^origin: +(\S+)/m.exec(restored)![1];
    config.anomaly_detection = { signals: { 'decryption-spike': 'off' } };
  });
  await site.start();
  await operator.run('unfreeze rule all-after-restore --reason journey');
  await eventually(async () =>
    expect(await operator.json('tokens list')).toMatchObject([{ state: 'ready' }]),
  );

  const impact = `audit impact --workload ${spiffeId('accounts')}`;
  const partial = await operator.attempt(impact);
  const whole = await operator.attempt(`${impact} --also backup/log`);
  const drift = await operator.attempt('audit posture --baseline posture.json');
  expect(partial.code).toBe(5);
  expect(whole.out).toContain('3 records are locked');
  expect(drift).toMatchObject({ code: 1, err: expect.stringContaining('anomaly_detection') });
});
