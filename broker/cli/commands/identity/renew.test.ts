import { createPrivateKey, X509Certificate } from 'node:crypto';
import { mkdirSync, mkdtempDisposableSync, readFileSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { SMALLEST_CONFIG } from '../../../../test/fakes/instance/smallest-config.ts';
import { createCa, issueX509Svid } from '../../../server/ca/pki.ts';
import { parseConfig } from '../../../server/config/config.ts';
import type { CliContext } from '../../shared/context.ts';
import { requireUsable } from './renew.ts';
import { mergeRoots, updateBundle } from './trust-bundle.ts';

const DAY = 86_400_000;

async function root(ageInDays: number, domain = 'example.org', name = 'Lastmile bootstrap CA') {
  const { certificatePem } = await createCa(name, domain, Date.now() - ageInDays * DAY);
  return new X509Certificate(certificatePem).toString();
}
const old = await root(200);
const next = await root(1);

it('follows a replacement of the bootstrap CA, and keeps every other root', async () => {
  const others = (await root(300, 'other.example')) + (await root(300, 'example.org', 'step-ca'));
  expect(mergeRoots(others + old, old + next)).toBe(others + old + next);
  expect(mergeRoots(others + old + next, next)).toBe(others + next);
});

it('keeps the bundle if the broker offers no root, or lacks the newest', () => {
  expect([mergeRoots(old + next, ''), mergeRoots(old + next, old)]).toEqual([old + next, old + next]);
});

it("updates the bundle in a copy of the broker's instance, but never in the broker's own", async () => {
  using directory = mkdtempDisposableSync(join(tmpdir(), 'trust-bundle-'));
  const file = join(directory.path, 'lastmile.yaml');
  const bundle = join(directory.path, 'bundle.pem');
  writeFileSync(
    file,
    `${SMALLEST_CONFIG}tokens: [{ name: a, module: /m.so, label: a, pin: { file: pin } }]\n`,
  );
  async function updated(): Promise<string> {
    writeFileSync(bundle, next);
    await updateBundle({ cwd: directory.path } as CliContext, '.', bundle, old + next);
    return readFileSync(bundle, 'utf8');
  }
  expect(await updated()).toBe(next + old);
  mkdirSync(parseConfig(readFileSync(file), { file }).state, { recursive: true });
  expect(await updated()).toBe(next);
});

it('installs only a certificate for the new key and the same ID that is valid on this clock', async () => {
  const ca = await createCa('CA', 'example.org', Date.now() - 100 * DAY);
  async function issue(name: string, offsetDays = 0) {
    const request = { spiffeId: `spiffe://example.org/${name}`, lifeMs: DAY };
    const { certificatePem, keyPem } = await issueX509Svid(ca, request, Date.now() + offsetDays * DAY);
    return { certificate: new X509Certificate(certificatePem), key: createPrivateKey(keyPem) };
  }
  const own = await issue('a');
  const installing =
    ({ certificate, key }: typeof own) =>
    () =>
      requireUsable(certificate, own.certificate, key);
  expect(installing(await issue('a'))).not.toThrow();
  expect(installing(await issue('b'))).toThrow('another key or ID');
  expect(installing({ ...(await issue('a')), key: own.key })).toThrow('another key or ID');
  expect(installing(await issue('a', 2))).toThrow('valid only from');
  expect(installing(await issue('a', -2))).toThrow('valid only from');
});
