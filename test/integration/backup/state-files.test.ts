/** Checks which of the state directory's files a backup and `restore --state` carry. */

import { hash, X509Certificate } from 'node:crypto';
import { existsSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { unaryMethod } from '../../../broker/client/unary-method.ts';
import { createCa, issueX509Svid } from '../../../broker/server/ca/pki.ts';
import { newKeyPem, renewalRequest } from '../../fakes/certificates/renewal-request.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, serveInstance, startInstance } from '../../fakes/instance/instance.ts';
import { rawCall, rawClient, readProfile } from '../../fakes/instance/instance-clients.ts';
import { editYaml, putFile } from '../../fakes/instance-config.ts';

const HOST = 'spiffe://example.org/hosts/app';
const UNFINISHED = 'unfinished-objects.json';

let instance: RunningInstance;
/** When the renewed certificate expires. */
let notAfter: number;

const at = (...names: string[]) => join(instance.directory, ...names);

async function lastmile(line: string): Promise<string> {
  const { directory } = instance;
  const { code, out, err } = await typeIn(directory, line.split(' '), '', { LASTMILE_INSTANCE: directory });
  expect(code, `${line}\n${out}${err}`).toBe(0);
  return out;
}

async function setLifetime(lifetime: string): Promise<void> {
  await editYaml(instance, (yaml) => yaml.set('renewal', { workloads: [HOST], lifetime }));
  await lastmile('config reload');
}

async function renewOnce(): Promise<X509Certificate> {
  const { trustBundle } = readProfile(instance, 'auditor');
  const ca = await createCa('Lastmile bootstrap CA 1', 'example.org', Date.now());
  await putFile(instance, trustBundle, readFileSync(at(trustBundle), 'utf8') + ca.certificatePem);
  await setLifetime('7d');
  await lastmile('keys create lastmile/renewal-ca --purpose sign --algorithm ES256');
  const first = await issueX509Svid(ca, { spiffeId: HOST, lifeMs: 86_400_000 }, Date.now());
  await putFile(instance, 'pki/host.crt', first.certificatePem);
  await putFile(instance, 'pki/host.key', first.keyPem);
  const { path, request, response } = unaryMethod('Attestation', 'RenewCertificate');
  using opened = new DisposableStack();
  const client = opened.adopt(rawClient(instance, 'payments', 'target', { svid: 'host' }), (one) =>
    one.close(),
  );
  const { ok, details } = await rawCall(client, path, request.encode(renewalRequest(first, newKeyPem())));
  return new X509Certificate(response.decode(ok ?? expect.unreachable(details)).certificate);
}

/** Adds a file and its manifest entry, so that the backup still verifies. */
function addToBackup(backup: string, name: string, text: string): void {
  writeFileSync(at(backup, 'state', name), text);
  const manifest = JSON.parse(readFileSync(at(backup, 'manifest.json'), 'utf8'));
  manifest.files[`state/${name}`] = { bytes: text.length, sha256: hash('sha256', text) };
  writeFileSync(at(backup, 'manifest.json'), JSON.stringify(manifest));
}

beforeAll(async () => {
  instance = await startInstance();
  const rule = { id: 'hosts', workloads: [HOST], operations: ['random'] };
  await editYaml(instance, (yaml) => yaml.addIn(['rules'], rule), 'policy.yaml');
  await lastmile('policy reload');
  notAfter = (await renewOnce()).validToDate.getTime();
  await setLifetime('30d');
  await lastmile('backup create backup');
  await instance.end();
  renameSync(at('state'), at('survivor'));
  addToBackup('backup', UNFINISHED, '[]');
  writeFileSync(at('survivor', UNFINISHED), '[]');
});
afterAll(() => instance.stop());

describe.each(['restore backup', 'restore backup --state survivor'])('%s', (command) => {
  let restored: string;

  beforeAll(async () => {
    await instance.end();
    for (const lost of ['state', 'audit']) rmSync(at(lost), { recursive: true, force: true });
    restored = await lastmile(`${command} --reason test`);
  });

  it('never restores the list of unfinished objects', () => {
    expect(existsSync(at('state', UNFINISHED))).toBe(false);
  });

  it('dates a certificate by the lifetime that it was renewed with', async () => {
    await editYaml(instance, (yaml) => yaml.setIn(['audit', 'origin'], /^origin: +(\S+)/m.exec(restored)[1]));
    instance = await serveInstance({ parent: at('..'), directory: instance.directory });
    const listed = await lastmile('status --certificates');
    const [, expires] = /hosts\/app +renewing +\S+ +(\S+)/.exec(listed) ?? expect.unreachable(listed);
    const daysOff = Math.abs(Date.parse(expires) - notAfter) / 86_400_000;
    expect(daysOff, listed).toBeLessThan(0.01);
  });
});
