// @module-tag acceptance
// @module-tag from-sources

import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { mkdir, readFile, rename, rm, symlink, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { LastmileClient, SigningStream } from '../../../broker/client/client.ts';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import {
  BILLING,
  entries,
  operator,
  PAYMENTS,
  refusal,
  status,
  untilStatus,
  workload,
} from '../../fakes/instance/instance-clients.ts';

/**
 * A changed policy is applied without a restart, and an invalid one is rejected entirely.
 * The policy file is a symlink, as a mounted configuration often is.
 */

const message = Buffer.from('a message');
const SIGN = { key: 'payments/jwt', algorithm: 'ES256', message };

let instance: RunningInstance;
let admin: ControlClient;
let billing: LastmileClient;
let payments: LastmileClient;
/** As `lastmile init` wrote it. */
let original: string;
let link: string;
let behind: string;

beforeAll(async () => {
  instance = await startInstance({
    prepare: async (directory) => {
      link = join(directory, 'policy.yaml');
      behind = join(directory, '..', 'mounted-policy.yaml');
      await rename(link, behind);
      await symlink(behind, link);
      original = await readFile(behind, 'utf8');
    },
  });
  admin = await operator(instance);
  billing = await workload(instance, 'billing');
  payments = await workload(instance, 'payments');
});

afterAll(async () => {
  billing?.close();
  payments?.close();
  admin?.close();
  await instance?.stop();
});

function allowing(id: string, who: string): string {
  return `${original}
  - id: ${id}
    workloads: ["${who}"]
    keys: [payments/jwt]
    operations: [sign]
`;
}

function denying(id: string, who: string): string {
  return `${allowing(id, who)}    effect: deny
`;
}

function hashOf(text: string): string {
  return `sha256:${createHash('sha256').update(text).digest('hex')}`;
}

async function newestPolicyEntry() {
  const [entry] = await entries(admin, { kind: 'policy', limit: 1 });
  return entry;
}

describe('Admin.ReloadPolicy', () => {
  it('applies a valid policy to the next request, and audits the old and new hashes', async () => {
    const { policyHash: before } = await status(admin);
    expect(before).toBe(hashOf(original));
    expect(await refusal(billing.sign(SIGN))).toMatchObject({ reason: 'POLICY_DENIED' });

    const text = allowing('billing-signs-too', BILLING);
    await writeFile(behind, text);
    const { policyHash } = await admin.admin('ReloadPolicy', {});
    expect(policyHash).toBe(hashOf(text));
    const { log } = await billing.sign(SIGN);

    expect(await newestPolicyEntry()).toMatchObject({
      subject: 'lastmile',
      operation: 'activate',
      decision: 'allow',
      detail: { before, after: policyHash },
    });
    const { entry } = await admin.audit('GetEntry', { leafIndex: log.leafIndex });
    expect(JSON.parse(Buffer.from(entry!.entry).toString())).toMatchObject({
      rule: 'billing-signs-too',
      policy: policyHash,
    });
    expect(await status(admin)).toMatchObject({ policyHash, policyRefusal: '' });
  });

  it('rejects all of an invalid file and reports the line of the error', async () => {
    const { policyHash } = await status(admin);
    // A valid restrictive rule, then an invalid rule.
    const wrong = `${denying('billing-no-more', BILLING)}  - id: misspelt
    workloads: ["${PAYMENTS}"]
    kyes: [payments/jwt]
    operations: [sign]
`;
    const line = wrong.split('\n').findIndex((text) => text.includes('kyes')) + 1;
    await writeFile(behind, wrong);
    const refused = await refusal(admin.admin('ReloadPolicy', {}));
    expect(refused).toMatchObject({ code: 'INVALID_ARGUMENT', reason: 'REQUEST_INVALID' });
    for (const text of [refused.message, (await status(admin)).policyRefusal]) {
      expect(text).toContain(`policy.yaml:${line}:5`);
      expect(text).toContain('kyes');
      expect(text).toContain('keys');
    }
    expect(await status(admin)).toMatchObject({
      policyHash,
      state: 'serving',
      warnings: expect.arrayContaining([expect.stringContaining('the policy file was not applied')]),
    });
    await billing.sign(SIGN);
    const entry = await newestPolicyEntry();
    expect(entry).toMatchObject({
      operation: 'activate',
      decision: 'deny',
      performed: 'no',
      detail: { offered: hashOf(wrong) },
    });
    expect(entry!.detail!.why).toContain(`policy.yaml:${line}:5`);
    const [call] = await entries(admin, { kind: 'method', operation: 'Admin.ReloadPolicy', limit: 1 });
    expect(call).toMatchObject({ decision: 'allow', reason: 'REQUEST_INVALID', performed: 'no' });
  });
});

describe('SIGHUP', () => {
  it('reloads the policy atomically without restarting the broker', async () => {
    await writeFile(behind, 'version: 1\nrules: [');
    const kept = (await status(admin)).policyHash;
    process.kill(instance.pid, 'SIGHUP');
    await untilStatus(admin, ({ policyRefusal }) => policyRefusal.includes('policy.yaml:2'));
    expect((await status(admin)).policyHash).toBe(kept);
    await billing.sign(SIGN);

    await writeFile(behind, original);
    process.kill(instance.pid, 'SIGHUP');
    // The refusal ends last, once the reload has stored its result.
    const now = await untilStatus(admin, ({ policyRefusal }) => policyRefusal === '');
    expect(now.policyHash).toBe(hashOf(original));
    expect(now.warnings.join()).not.toContain('policy file');
    expect(now.processes.find(({ role }) => role === 'broker')!.pid).toBe(instance.pid);
    expect(await refusal(billing.sign(SIGN))).toMatchObject({ reason: 'POLICY_DENIED' });
  });
});

describe('a symlinked policy file', () => {
  const inForce = (text: string) => untilStatus(admin, ({ policyHash }) => policyHash === hashOf(text));

  it('reloads automatically when the target is edited', async () => {
    for (const text of [allowing('edited', BILLING), original]) {
      await writeFile(behind, text);
      await inForce(text);
    }
  });

  it('reloads automatically when a parent directory is swapped, as with a ConfigMap', async () => {
    const volume = join(dirname(behind), 'volume');
    const write = async (version: string, text: string): Promise<void> => {
      await mkdir(join(volume, version), { recursive: true });
      await writeFile(join(volume, version, 'policy.yaml'), text);
      await symlink(version, join(volume, '..data_tmp'));
      await rename(join(volume, '..data_tmp'), join(volume, '..data'));
    };
    const first = allowing('mounted', BILLING);
    await write('..1', first);
    await symlink('..data/policy.yaml', join(volume, 'policy.yaml'));
    await symlink(join(volume, 'policy.yaml'), `${link}.new`);
    await rename(`${link}.new`, link);
    await inForce(first);
    await write('..2', original);
    await inForce(original);
  });
});

describe('a replaced policy file', () => {
  let stream: SigningStream;
  beforeAll(async () => {
    stream = payments.signStream();
    await stream.sign(SIGN);
  });
  afterAll(() => stream?.end());

  /** As editors do it: readers see the old file or the new one. */
  async function replace(text: string): Promise<void> {
    await writeFile(`${link}.new`, text);
    await rename(`${link}.new`, link);
  }

  it('applies the new policy automatically, including to open streams', async () => {
    const text = denying('payments-no-more', PAYMENTS);
    await replace(text);
    await untilStatus(admin, ({ policyHash }) => policyHash === hashOf(text));
    for (const refused of await Promise.all([refusal(stream.sign(SIGN)), refusal(payments.sign(SIGN))]))
      expect(refused).toMatchObject({ code: 'PERMISSION_DENIED', reason: 'POLICY_DENIED', performed: 'no' });
    await replace(original);
    await untilStatus(admin, ({ policyHash }) => policyHash === hashOf(original));
    await stream.sign(SIGN);
  });

  it.each([
    ['is empty', ''],
    ['has a duplicate rule id', allowingTwice],
    [
      'names a key of the broker itself',
      () => allowing('own', PAYMENTS).replaceAll('keys: [payments/jwt]', 'keys: ["lastmile/**"]'),
    ],
    ['has an unsupported version', () => original.replace('version: 1', 'version: 2')],
    ['puts a workload into a role', () => original.replace('members: [', `members: ["${PAYMENTS}", `)],
    ['is not YAML', () => `${original}\n\t}`],
    ['is not UTF-8', () => Buffer.concat([Buffer.from(original), Buffer.from([0x23, 0xff, 0xfe, 0x0a])])],
  ])('keeps the old policy if the new file %s', async (_name, make) => {
    const text = typeof make === 'string' ? make : make();
    await writeFile(`${link}.new`, text);
    await rename(`${link}.new`, link);
    const now = await untilStatus(admin, ({ policyRefusal }) => policyRefusal !== '');
    expect(now.policyRefusal).toContain('policy.yaml:');
    expect(now.policyHash).toBe(hashOf(original));
    await payments.sign(SIGN);
    await replace(original);
    await untilStatus(admin, ({ policyRefusal }) => policyRefusal === '');
  });

  function allowingTwice(): string {
    const once = allowing('twice', BILLING);
    return once + once.slice(original.length);
  }

  it('keeps the active policy while the file is missing', async () => {
    await rm(link);
    const refused = await refusal(admin.admin('ReloadPolicy', {}));
    expect(refused).toMatchObject({ reason: 'REQUEST_INVALID' });
    await payments.sign(SIGN);
    await replace(original);
    await untilStatus(admin, ({ policyRefusal }) => policyRefusal === '');
  });
});

it('Admin.ExplainPolicy reports why each rule did not match', async () => {
  const explained = await admin.admin('ExplainPolicy', {
    workload: BILLING,
    key: 'payments/jwt',
    operation: 'sign',
    algorithm: 'ES256',
  });
  expect(explained).toMatchObject({ decision: 'deny', rule: '' });
  const rules = [
    ...readFileSync(link, 'utf8')
      .split('\nrules:')[1]!
      .matchAll(/^ {2}- id: (\S+)/gm),
  ].map(([, id]) => id);
  expect(explained.considered.map(({ rule }) => rule).sort()).toEqual(rules.sort());
  for (const { matched, missing } of explained.considered) {
    expect(matched).toBe(false);
    expect(missing.length).toBeGreaterThan(0);
  }
});
