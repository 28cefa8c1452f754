// @module-tag heavy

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
  test('creates a certificate and a profile for a new workload', async () => {
    await addClient(directory, SHIPPING, REACH, NOW);
    expect(new X509Certificate(readFileSync(join(directory, 'pki/shipping.crt'))).subjectAltName).toBe(
      `URI:${SHIPPING.spiffeId}`,
    );
    expect(profile('shipping')).toMatchObject({ ...REACH, key: 'pki/shipping.key' });
  });

  test.each(['broker', 'ca', 'payments'])('rejects the existing name %s', async (name) => {
    const before = readFileSync(join(directory, 'pki', `${name}.key`), 'utf8');
    await expect(
      addClient(directory, { name, spiffeId: 'spiffe://example.org/ns/x/sa/y' }, REACH, NOW),
    ).rejects.toMatchObject({ reason: 'NAME_TAKEN' });
    expect(readFileSync(join(directory, 'pki', `${name}.key`), 'utf8')).toBe(before);
  });

  test.each(['pki/shipping.key', 'pki/shipping.crt', 'client/shipping.json'])(
    'does not overwrite an existing %s, and leaves no partial files',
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

  test.each(['../escape', '', 'Payments', '-x'])('rejects the name %j', async (name) => {
    await expect(
      addClient(directory, { name, spiffeId: 'spiffe://example.org/ns/x/sa/y' }, REACH, NOW),
    ).rejects.toMatchObject({ reason: 'NAME_INVALID' });
  });

  test('reports an expired CA or a missing CA key', async () => {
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
  test("writes the broker's current addresses to every generated client profile, and changes nothing on a second run", async () => {
    expect([...(await updateManagedProfiles(directory, REACH))].sort()).toEqual(ALL);
    for (const name of ALL)
      expect(profile(name)).toMatchObject({ target: '127.0.0.1:17443', control: '127.0.0.1:17444' });
    expect(await updateManagedProfiles(directory, REACH)).toEqual([]);
  });

  test('updates the broker ID and trust bundle in client profiles, and drops connection settings that were removed', async () => {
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

  test('preserves user edits to a generated client profile', async () => {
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

  test('updates a client profile that an older release generated, and marks it for future updates with a `maintained` field', async () => {
    writeFileSync(file('billing'), `${JSON.stringify(without(profile('billing'), 'maintained'), null, 2)}\n`);
    expect(await updateManagedProfiles(directory, REACH)).toContain('billing');
    expect(profile('billing')).toHaveProperty('maintained');
  });

  test.each<[string, (old: Record<string, string>) => unknown]>([
    ['for another broker', (old) => ({ ...without(old, 'maintained'), target: 'staging.example.org:7443' })],
    ['with a custom key path', (old) => ({ ...without(old, 'maintained'), key: '/etc/mine.key' })],
    ['with another trust bundle', (old) => ({ ...without(old, 'maintained'), trustBundle: 'spire.pem' })],
    ['with extra members', (old) => ({ ...without(old, 'maintained'), comment: 'mine' })],
    ['that lacks a generated member', (old) => without(old, 'maintained', 'brokerDnsName')],
    ['that is not an object', () => 'mine'],
    ['that is null', () => null],
  ])(
    'does not modify a client profile that is not marked for automatic updates (`maintained`) %s',
    async (_what, change) => {
      const mine = JSON.stringify(change(profile('payments')));
      writeFileSync(file('payments'), mine);
      expect(await updateManagedProfiles(directory, REACH)).not.toContain('payments');
      expect(readFileSync(file('payments'), 'utf8')).toBe(mine);
    },
  );

  test('does not modify a file with invalid JSON', async () => {
    writeFileSync(file('payments'), '{ target: mine }');
    await updateManagedProfiles(directory, REACH);
    expect(readFileSync(file('payments'), 'utf8')).toBe('{ target: mine }');
  });
});
