// @module-tag slow

/** Contains a theft on a real broker with `freeze` and `unfreeze --new-credentials`. */

import { createPrivateKey } from 'node:crypto';
import { copyFileSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { codec } from '../../../broker/proto/codec.ts';
import { attestSigningInput, signWithKey } from '../../../broker/proto/key-signature.ts';
import { reissueCertificate } from '../../../broker/server/ca/pki.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { attestationOf, FakeIssuer } from '../../fakes/identity/issuers.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import {
  issueSvid,
  PAYMENTS,
  rawCall,
  rawClient,
  refusal,
  workload,
} from '../../fakes/instance/instance-clients.ts';
import { editYaml } from '../../fakes/instance-config.ts';
import { createTestPki } from '../../fakes/pki.ts';

const FROZEN = 'CREDENTIAL_FROZEN';
const SIGN = { key: 'payments/jwt', algorithm: 'ES256', message: Buffer.from('a release') };
const LIFTER = 'spiffe://example.org/human/lifter';
const gitlab = new FakeIssuer('gitlab');
const mint = (claims = {}) =>
  gitlab.mint({ environment: 'api', exp: Math.floor(Date.now() / 1000) + 3000, ...claims });
let instance: RunningInstance;
let stolenJwt: string;
let frozenAt: number;

const at = (name: string) => join(instance.directory, name);
const read = (name: string) => readFileSync(at(`pki/${name}`), 'utf8');
const run = (line: string) =>
  typeIn(instance.directory, [...line.split(' '), '--instance', instance.directory]);

async function lastmile(line: string): Promise<string> {
  const { code, out, err } = await run(line);
  expect(code, `${line}: ${err}`).toBe(0);
  return out;
}

/** The CA backdates by 5 minutes, so this gives a certificate that starts just after the freeze. */
async function afterFreeze(): Promise<number> {
  const start = Math.floor(frozenAt / 1000) * 1000 + 1000;
  await expect.poll(() => Date.now(), { timeout: 30_000 }).toBeGreaterThan(start);
  return start + 300_000;
}

/** Runs one connection with `pki/NAME.crt`. A call's `reason` is empty on success. */
function connection(svid: string) {
  const client = rawClient(instance, 'payments', 'target', { svid });
  async function call(service: string, name: string, request: object) {
    const payload = codec<object, object>(`lastmile.v1.${name}Request`).encode(request);
    const { ok, reason, details } = await rawCall(client, `/lastmile.v1.${service}/${name}`, payload, 30_000);
    const response = codec<object, { challenge: Buffer }>(`lastmile.v1.${name}Response`).decode(
      ok ?? Buffer.of(),
    );
    return { ...response, reason: reason || details };
  }
  return { call, [Symbol.dispose]: () => client.close() };
}

async function sign(svid: string): Promise<string> {
  using own = connection(svid);
  return (await own.call('KeyUse', 'Sign', SIGN)).reason;
}

/** Presents the JWT with a key that the broker has never seen. */
async function attest(jwt: string): Promise<string> {
  const pki = await createTestPki({ trustDomain: 'example.org' });
  const { certificatePem, keyPem } = await pki.issue({
    selfSigned: true,
    uris: [],
    dnsNames: ['job'],
    subject: 'CN=job',
  });
  writeFileSync(at('pki/job.crt'), certificatePem);
  writeFileSync(at('pki/job.key'), keyPem);
  using own = connection('job');
  const { challenge } = await own.call('Attestation', 'GetChallenge', {});
  const request = { challenge, evidence: [{ kind: 'oidc', content: Buffer.from(jwt) }], bindToKey: false };
  const keySignature = signWithKey(createPrivateKey(keyPem), attestSigningInput(request));
  return (await own.call('Attestation', 'Attest', { ...request, keySignature })).reason;
}

beforeAll(async () => {
  instance = await startInstance({
    prepare: async (directory) => {
      const issuers = [gitlab.settings({ spiffe_id: 'spiffe://example.org/ns/payments/sa/{environment}' })];
      const attestation = { ...attestationOf(directory, [gitlab]), issuers };
      await editYaml({ directory }, (yaml) => yaml.set('attestation', yaml.createNode(attestation)));
      const role = `{ id: lifters, members: ["${LIFTER}"], allow: { methods: [Admin.Unfreeze, Admin.ListFreezes, Audit.*] } }`;
      const policy = join(directory, 'policy.yaml');
      writeFileSync(policy, readFileSync(policy, 'utf8').replace(/^roles:\n/m, `$&  - ${role}\n`));
    },
  });
  await instance.end();
  copyFileSync(at('state/state.db'), at('yesterday.db'));
  instance = await instance.serveAgain();
  await issueSvid(instance, 'standby', { spiffeId: PAYMENTS });
  await issueSvid(instance, 'lifter', { spiffeId: LIFTER });
  stolenJwt = mint();
});

afterAll(() => instance?.stop());

it("ends an open stream, a renewed old key, a standby's unseen key and an unused JWT", async () => {
  const thief = await workload(instance, 'payments');
  const stream = thief.signStream();
  await stream.sign(SIGN);
  await lastmile(`freeze workload ${PAYMENTS} --reason INC-1`);
  frozenAt = Date.parse(JSON.parse(await lastmile('freezes --json'))[0].since);
  await issueSvid(instance, 'early', { spiffeId: PAYMENTS });
  await issueSvid(instance, 'admitted', { spiffeId: PAYMENTS });
  await afterFreeze();
  expect([await sign('early'), await sign('admitted')]).toEqual([FROZEN, FROZEN]);

  const unfreeze = `unfreeze workload ${PAYMENTS} --new-credentials --reason INC-1`;
  const denied = await run(`${unfreeze} --certificate pki/lifter.crt --private-key pki/lifter.key`);
  expect(denied.err).toContain('allows Admin.Freeze');
  expect((await run(`${unfreeze} --admit pki/payments.crt`)).err).toContain('before the freeze');
  expect(JSON.parse(await lastmile('freezes --json'))).toHaveLength(1);

  const printed = await lastmile(`${unfreeze} --admit pki/admitted.crt`);
  expect(await refusal(stream.sign(SIGN))).toMatchObject({ reason: FROZEN, metadata: { cause: 'cut-off' } });
  await stream.end();
  thief.close();
  const ca = { certificatePem: read('ca.crt'), keyPem: read('ca.key') };
  writeFileSync(
    at('pki/payments.crt'),
    await reissueCertificate(ca, read('payments.crt'), await afterFreeze()),
  );
  expect([await sign('payments'), await sign('standby'), await sign('early')]).toEqual([
    FROZEN,
    FROZEN,
    FROZEN,
  ]);
  expect([await attest(stolenJwt), await attest(mint({ iat: undefined }))]).toEqual([FROZEN, FROZEN]);

  await issueSvid(instance, 'later', { spiffeId: PAYMENTS }, { now: await afterFreeze() });
  expect([await sign('later'), await sign('admitted'), await attest(mint())]).toEqual(['', '', '']);
  const [warning = ''] = /^warning: .*/m.exec(printed) ?? [];
  for (const [, command] of warning.matchAll(/`lastmile (.+?) --reason/g)) {
    expect(await sign('early')).toBe(FROZEN);
    await lastmile(`${command} --reason confirmed`);
  }
  expect([await sign('early'), await sign('admitted'), await sign('standby')]).toEqual(['', '', FROZEN]);
});

it('recovers the cut-off from the log into an older state, lists it, and lifts it', async () => {
  await instance.end('SIGKILL');
  for (const suffix of ['-wal', '-shm']) rmSync(at(`state/state.db${suffix}`), { force: true });
  copyFileSync(at('yesterday.db'), at('state/state.db'));
  instance = await instance.serveAgain();
  expect([await sign('standby'), await sign('payments'), await sign('early')]).toEqual([FROZEN, FROZEN, '']);
  expect(await lastmile('freezes')).toContain(
    `JWTs of ${PAYMENTS} dated ${new Date(frozenAt).toISOString()}`,
  );
  await lastmile(`unfreeze cut-off ${PAYMENTS} --reason expired`);
  expect([await sign('standby'), await sign('payments')]).toEqual(['', FROZEN]);
});
