/** Changes trust files under a real broker, and reads its security settings and the periodic report. */

import { generateKeyPairSync } from 'node:crypto';
import { dirname } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { compareSettings } from '../../../broker/server/config/security-drift.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { serveInstance, startInstance } from '../../fakes/instance/instance.ts';
import { operator } from '../../fakes/instance/instance-clients.ts';
import { editYaml, putFile, reload } from '../../fakes/instance-config.ts';
import { createTestPki } from '../../fakes/pki.ts';

let instance = await startInstance();
let admin = await operator(instance);
afterAll(async () => {
  admin.close();
  await instance.stop();
});

const { directory } = instance;
const root = async () => (await createTestPki({ trustDomain: 'example.org' })).rootPem;
const publicKey = () => generateKeyPairSync('ec', { namedCurve: 'P-256' }).publicKey;
const settings = async () => (await admin.audit('GetAccess', {})).settings;

/** Each file is named after its key. */
const FILES = {
  'attestation.hardware[tpm].roots': root,
  'attestation.issuers[ci].jwks_file': () =>
    JSON.stringify({ keys: [{ ...publicKey().export({ format: 'jwk' }), kid: 'a' }] }),
  'attestation.statements[build].public_keys': () =>
    String(publicKey().export({ format: 'pem', type: 'spki' })),
  'people_ca.file': root,
  'trust_domains[other.example].bundle_file': root,
};
const KEYS = Object.keys(FILES);
const LINES = KEYS.map((key) => `${key.replace(/\[.*\]/, '[]')} changed`);

async function replaceFiles(): Promise<void> {
  for (const [name, content] of Object.entries(FILES)) await putFile(instance, name, await content());
}

async function reportedSince(since: string): Promise<string[]> {
  const words = ['audit', 'report', '--since', since, '--format', 'json'];
  const { out } = await typeIn(directory, words, '', { LASTMILE_INSTANCE: directory });
  const changes: { detail: { differences?: string[] } }[] = JSON.parse(out).accessChanges;
  return changes.flatMap(({ detail }) => detail.differences ?? []).sort();
}

it('reports trust files that change on a reload or across a restart, but not rejected ones', async () => {
  const [roots, jwks_file, public_keys, file, bundle_file] = KEYS;
  await replaceFiles();
  await editYaml(instance, (yaml) => {
    yaml.set('people_ca', { file, prefix: 'spiffe://example.org/sso' });
    yaml.set('trust_domains', [{ name: 'other.example', bundle_file }]);
    yaml.set('attestation', {
      audience: 'lastmile',
      hardware: [{ name: 'tpm', type: 'tpm', roots }],
      issuers: [{ name: 'ci', type: 'kubernetes', issuer: 'https://ci.example', jwks_file }],
      statements: [{ name: 'build', predicate_type: 'https://slsa.dev/provenance/v1', public_keys }],
    });
  });
  await reload(admin);
  const first = await settings();
  const since = new Date().toISOString();
  const everyFile = KEYS.map((key) => ({ key, direction: 'changed' }));

  for (const name of KEYS) await putFile(instance, name, 'half written');
  await expect(reload(admin)).rejects.toThrow('people_ca.file');
  expect(compareSettings(first, await settings())).toEqual([]);

  await replaceFiles();
  await reload(admin);
  const second = await settings();
  expect(compareSettings(first, second)).toMatchObject(everyFile);
  expect(await reportedSince(since)).toEqual(LINES);

  admin.close();
  await instance.end();
  const stopped = new Date().toISOString();
  await replaceFiles();
  instance = await serveInstance({ parent: dirname(directory), directory });
  admin = await operator(instance);
  expect(compareSettings(second, await settings())).toMatchObject(everyFile);
  expect(await reportedSince(stopped)).toEqual(LINES);
});
