import { X509Certificate } from 'node:crypto';
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { addClient } from './add-client.ts';
import { loopbackConnectionSettings, updateManagedProfiles } from './client-profiles.ts';
import { createInstance } from './instance.ts';

const NOW = Date.UTC(2030, 0, 15);
const REACH = loopbackConnectionSettings({ workloadsPort: 17443, controlPort: 17444 });
const SHIPPING = { name: 'shipping', spiffeId: 'spiffe://example.org/ns/shipping/sa/labels' };
const ALL = ['auditor', 'billing', 'operator', 'payments'];

let parent: string;
let directory: string;
beforeEach(async () => {
  parent = mkdtempSync(join(tmpdir(), 'lastmile-clients-'));
  directory = join(parent, 'instance');
  await createInstance({
    directory,
    tokens: [],
    module: '/usr/lib/softhsm/libsofthsm2.so',
    workloadsPort: 0,
    controlPort: 0,
    now: NOW,
    initialiseToken: async () => undefined,
    createKeys: async () => undefined,
  });
});
afterEach(() => rmSync(parent, { recursive: true }));

const file = (name: string): string => join(directory, 'client', `${name}.json`);
const profile = (name: string): Record<string, string> =>
  JSON.parse(readFileSync(file(name), 'utf8')) as Record<string, string>;
const without = (object: Record<string, string>, ...members: string[]): Record<string, string> =>
  Object.fromEntries(Object.entries(object).filter(([member]) => !members.includes(member)));

describe('addClient', () => {
  test('gives one more workload a certificate and a profile', async () => {
    await addClient(directory, SHIPPING, REACH, NOW);
    expect(new X509Certificate(readFileSync(join(directory, 'pki/shipping.crt'))).subjectAltName).toBe(
      `URI:${SHIPPING.spiffeId}`,
    );
    expect(profile('shipping')).toMatchObject({ ...REACH, key: 'pki/shipping.key' });
  });

  test.each(['broker', 'ca', 'payments'])('the name %s is taken', async (name) => {
    const before = readFileSync(join(directory, 'pki', `${name}.key`), 'utf8');
    await expect(
      addClient(directory, { name, spiffeId: 'spiffe://example.org/ns/x/sa/y' }, REACH, NOW),
    ).rejects.toMatchObject({ reason: 'NAME_TAKEN' });
    expect(readFileSync(join(directory, 'pki', `${name}.key`), 'utf8')).toBe(before);
  });

  test.each(['pki/shipping.key', 'pki/shipping.crt', 'client/shipping.json'])(
    'C1: writes over no %s that is there already, and leaves nothing beside it',
    async (existing) => {
      const before = readdirSync(join(directory, 'pki')).length;
      writeFileSync(join(directory, existing), 'of somebody else');
      await expect(addClient(directory, SHIPPING, REACH, NOW)).rejects.toMatchObject({
        reason: 'NAME_TAKEN',
      });
      expect(readFileSync(join(directory, existing), 'utf8')).toBe('of somebody else');
      rmSync(join(directory, existing));
      expect(readdirSync(join(directory, 'pki'))).toHaveLength(before);
      expect(existsSync(file('shipping'))).toBe(false);
    },
  );

  test.each(['../escape', '', 'Payments', '-x'])('the name %j is refused', async (name) => {
    await expect(
      addClient(directory, { name, spiffeId: 'spiffe://example.org/ns/x/sa/y' }, REACH, NOW),
    ).rejects.toMatchObject({ reason: 'NAME_INVALID' });
  });

  test('says what is the matter when the CA has expired, or its key is gone', async () => {
    await expect(addClient(directory, SHIPPING, REACH, NOW + 20 * 365 * 86_400_000)).rejects.toThrow(
      /the development CA has expired/,
    );
    rmSync(join(directory, 'pki/ca.key'));
    await expect(addClient(directory, SHIPPING, REACH, NOW)).rejects.toMatchObject({
      reason: 'CERTIFICATE_AUTHORITY_UNUSABLE',
    });
  });
});

describe('updateManagedProfiles', () => {
  test('has all profiles of ours say where the broker is now, once', async () => {
    expect([...(await updateManagedProfiles(directory, REACH))].sort()).toEqual(ALL);
    for (const name of ALL)
      expect(profile(name)).toMatchObject({ target: '127.0.0.1:17443', control: '127.0.0.1:17444' });
    expect(await updateManagedProfiles(directory, REACH)).toEqual([]);
  });

  test('takes up the other things that lastmile.yaml says, and drops what it does not say any more', async () => {
    const { brokerDnsName: _, ...rest } = REACH;
    await updateManagedProfiles(directory, {
      ...rest,
      brokerId: 'spiffe://example.org/b',
      trustBundle: '/etc/ca.pem',
    });
    expect(profile('payments')).toMatchObject({
      brokerId: 'spiffe://example.org/b',
      trustBundle: '/etc/ca.pem',
      certificate: 'pki/payments.crt',
    });
    expect(profile('payments')).not.toHaveProperty('brokerDnsName');
  });

  test('keeps what somebody has put into a profile that is still ours to maintain', async () => {
    writeFileSync(
      file('payments'),
      JSON.stringify({ ...profile('payments'), key: 'elsewhere.key', comment: 'with our key' }),
    );
    await updateManagedProfiles(directory, REACH);
    expect(profile('payments')).toMatchObject({
      target: '127.0.0.1:17443',
      key: 'elsewhere.key',
      comment: 'with our key',
    });
  });

  test('takes up profiles of a version that did not say whose they are', async () => {
    writeFileSync(file('billing'), `${JSON.stringify(without(profile('billing'), 'maintained'), null, 2)}\n`);
    expect(await updateManagedProfiles(directory, REACH)).toContain('billing');
    expect(profile('billing')).toHaveProperty('maintained');
  });

  test.each<[string, (old: Record<string, string>) => unknown]>([
    ['of another broker', (old) => ({ ...without(old, 'maintained'), target: 'staging.example.org:7443' })],
    ['that its owner took over', (old) => ({ ...without(old, 'maintained'), key: '/etc/mine.key' })],
    ['with another root', (old) => ({ ...without(old, 'maintained'), trustBundle: 'spire.pem' })],
    ['with members that are not ours', (old) => ({ ...without(old, 'maintained'), comment: 'mine' })],
    ['that lacks one of ours', (old) => without(old, 'maintained', 'brokerDnsName')],
    ['that is no object', () => 'mine'],
    ['that is null', () => null],
  ])('C1: leaves a profile alone %s', async (_what, change) => {
    const mine = JSON.stringify(change(profile('payments')));
    writeFileSync(file('payments'), mine);
    expect(await updateManagedProfiles(directory, REACH)).not.toContain('payments');
    expect(readFileSync(file('payments'), 'utf8')).toBe(mine);
  });

  test('C1: leaves what is not JSON alone', async () => {
    writeFileSync(file('payments'), '{ target: mine }');
    await updateManagedProfiles(directory, REACH);
    expect(readFileSync(file('payments'), 'utf8')).toBe('{ target: mine }');
  });
});
