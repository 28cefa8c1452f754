// @module-tag slow

import { appendFile, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { exportJWK, generateKeyPair, SignJWT } from 'jose';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { parse, stringify } from 'yaml';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import { type RunningInstance, runLastmile, startInstance } from '../../fakes/instance/instance.ts';
import { connectOptions, operator, status } from '../../fakes/instance/instance-clients.ts';
import { type InstancePerson, makePerson } from '../../fakes/instance/instance-people.ts';
import { editYaml, putFile } from '../../fakes/instance-config.ts';

const range = (length: number) => Array.from({ length }, (_, i) => i);
const issuerKey = await generateKeyPair('ES256');
let instance: RunningInstance;
let alice: InstancePerson;
let admin: ControlClient;

beforeAll(async () => {
  instance = await startInstance({
    prepare: async (directory) => {
      const jwk = { ...(await exportJWK(issuerKey.publicKey)), kid: 'one', alg: 'ES256' };
      await putFile({ directory }, 'cluster.jwks', JSON.stringify({ keys: [jwk] }));
      const issuers = range(256).map((i) => ({
        name: `cluster-${i}`,
        type: 'oidc',
        issuer: `https://cluster-${i}.example`,
        jwks_file: 'cluster.jwks',
      }));
      await editYaml({ directory }, (config) =>
        config.set('attestation', { audience: 'https://lastmile.example', self_signed: true, issuers }),
      );
      const spread = { id: 'spread', keys: ['single/**'], rotation: { spread: true } };
      await editYaml({ directory }, (policy) => policy.set('keys', [spread]), 'policy.yaml');
      alice = await makePerson(directory, 'alice');
      await appendFile(
        join(directory, 'policy.yaml'),
        `approvers:\n${alice.block}groups: { security: [alice] }\ngovernance: { approvals: 1, of: security, within: 1h }\n`,
      );
    },
  });
  admin = await operator(instance);
});
afterAll(async () => {
  admin?.close();
  await instance?.stop();
});

const run = (line: string, profile = 'operator') =>
  runLastmile([...line.split(' '), '--instance', instance.directory, '--as', profile]);
const singleTokenKeys = async () =>
  (await status(admin)).alarms
    .map(({ summary }) => summary)
    .join()
    .match(/single\/\w+/g);

it('accepts a JWT of the last of 256 issuers', async () => {
  const jwt = await new SignJWT({
    iss: 'https://cluster-255.example',
    aud: 'https://lastmile.example',
    sub: 'job',
    jti: 'first',
  })
    .setProtectedHeader({ alg: 'ES256', kid: 'one' })
    .setIssuedAt()
    .setExpirationTime('5m')
    .sign(issuerKey.privateKey);
  await putFile(instance, 'job.jwt', jwt);
  const { target, brokerId } = connectOptions(instance, 'payments', 'target');
  const at = (name: string) => join(instance.directory, name);
  const profile = {
    target,
    brokerId,
    trustBundle: at('pki/ca.crt'),
    key: at('job.key'),
    evidence: { from: 'file', path: at('job.jwt') },
  };
  await putFile(instance, 'client/job.json', JSON.stringify(profile));
  expect(await run('whoami --timeout 30', 'job')).toContain('spiffe://example.org/cluster-255/job');
});

it('names the keys on a single token until a single or bulk rotation spreads them', async () => {
  for (const key of ['single/one', 'single/two'])
    await run(`keys create ${key} --purpose encrypt --algorithm A256GCM --token a`);
  expect(await singleTokenKeys()).toEqual(['single/one', 'single/two']);
  expect(await run('keys rotate single/one --overlap 0s --reason spread')).toContain(
    'single/one was rotated',
  );
  expect(await singleTokenKeys()).toEqual(['single/two']);
  await run('rotate start single/two --overlap 0s --reason spread');
  await expect.poll(singleTokenKeys).toBeNull();
  expect((await admin.admin('GetKey', { key: 'single/two' })).versions.at(-1)).toMatchObject({
    state: 'active',
    provenOn: ['a', 'b'],
  });
});

it('does not ask to distribute the public key of a prepared AES key', async () => {
  expect(await run('keys prepare single/one --reason next')).toContain(
    'not active yet. To start using it, run',
  );
});

it('proposes and activates a policy with 3,000 rules and 3,000 `keys` entries', async () => {
  const policy = parse(await readFile(join(instance.directory, 'policy.yaml'), 'utf8'));
  for (const i of range(3000)) {
    const name = `order-fulfilment-service-of-team-${i}`;
    policy.rules.push({
      id: name,
      workloads: [`spiffe://example.org/ns/${name}/sa/api`],
      keys: [`${name}/jwt`],
      operations: ['sign', 'verify'],
    });
    policy.keys.push({ id: `keys-${name}`, keys: [`${name}/jwt`], rotation: { every: '90d' } });
  }
  const text = stringify(policy);
  expect(text.length).toBeGreaterThan(1 << 20);
  await putFile(instance, 'next.yaml', text);
  const { policyHash, approval } = JSON.parse(
    await run(`policy propose ${instance.directory}/next.yaml --reason growth --timeout 120 --json`),
  );
  const attachment = `--attachment ${instance.directory}/change.txt --timeout 120`;
  await run(`approvals show ${approval} ${attachment}`, 'alice');
  await run(`approvals approve ${approval} ${attachment} --jws-key ${alice.keyFile} --yes`, 'alice');
  await run(`policy activate --hash ${policyHash} --reason growth --timeout 120`);
  expect(await status(admin)).toMatchObject({ policyHash });
});
