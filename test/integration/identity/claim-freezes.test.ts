/** Follows an incident with a vulnerable enclave image on a real broker: explain, query, impact, freeze and restart. */

import { appendFile, copyFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { createNitro, nitroPcrs } from '../../fakes/identity/enclaves.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { BILLING, refusal, workload } from '../../fakes/instance/instance-clients.ts';
import { editYaml } from '../../fakes/instance-config.ts';

const [BAD, GOOD, UNKNOWN] = ['ab', 'cd', 'ef'].map((byte) => byte.repeat(48));
const PASTED = `0x${BAD.toUpperCase()}`;
const SIGN = { key: 'payments/jwt', algorithm: 'ES256', message: Buffer.from('a release') };
const RULE = `
  - id: enclaves-sign
    workloads: ["${BILLING}"]
    keys: [payments/jwt]
    operations: [sign]
    evidence: { has: [nitro], max_age: 10m }
    when: 'claims.enclaves.pcr0 in ["${BAD}", "${GOOD}"]'
`;
const clients = [];
let nitro: Awaited<ReturnType<typeof createNitro>>;
let instance: RunningInstance;

beforeAll(async () => {
  nitro = await createNitro();
  instance = await startInstance({
    async prepare(directory) {
      await writeFile(join(directory, 'nitro.pem'), nitro.rootPem);
      const hardware = [
        { name: 'enclaves', type: 'nitro', roots: 'nitro.pem', require: { pcr0: [BAD, GOOD] } },
      ];
      await editYaml({ directory }, (yaml) => yaml.set('attestation', { hardware }));
      await appendFile(join(directory, 'policy.yaml'), RULE);
    },
  });
  await instance.end();
  await copyFile(join(instance.directory, 'state/state.db'), join(instance.directory, 'older.db'));
  instance = await instance.serveAgain();
});

afterAll(async () => {
  for (const client of clients) client.close();
  await instance?.stop();
});

async function running(image) {
  const pcrs = image && nitroPcrs().set(0, Buffer.from(image, 'hex'));
  const get = ({ binding }) => nitro.document(binding, { pcrs });
  const client = await workload(
    instance,
    'billing',
    image && { evidence: { from: 'callback', kind: 'nitro', get } },
  );
  clients.push(client);
  return client;
}

const signAs = async (image) => (await running(image)).sign(SIGN);
const run = (line, ...more) =>
  typeIn(instance.directory, [...line.split(' '), ...more, '--instance', instance.directory]);

async function lastmile(line) {
  const { code, out, err } = await run(line);
  expect(code, `${line}: ${err}`).toBe(0);
  return out;
}

it('a denial names missing Nitro evidence as its cause, and `policy explain` reports Nitro evidence that is too old', async () => {
  expect((await refusal(signAs(undefined))).message).toContain('evidence nitro is missing');
  const identity = `evidence: [{kind: x509-svid}, {kind: nitro, issuer: enclaves, age: 11m, claims: {pcr0: ${GOOD}}}]`;
  const { out, err } = await run(
    `policy explain --workload ${BILLING} --key payments/jwt --operation sign --algorithm ES256 --identity`,
    identity,
  );
  expect(out + err).toContain('evidence nitro is too old: issued 11m ago');
});

it("finds an enclave image's key uses by PCR0, and freezing that value blocks its credentials, streams and new attestations", async () => {
  const [bad, good] = [await running(BAD), await running(GOOD)];
  const stream = bad.signStream();
  await Promise.all([stream.sign(SIGN), good.sign(SIGN)]);
  const selected = `--issuer enclaves --claim pcr0=${PASTED}`;
  const unfolded = (await lastmile(`audit impact ${selected}`)).replace(/\\\n */g, '');
  expect(unfolded).toContain(`lastmile freeze claim enclaves:pcr0=${BAD}`);

  await lastmile(`freeze claim enclaves:pcr0=${PASTED} --reason INC-1`);
  for (const call of [() => stream.sign(SIGN), () => bad.sign(SIGN), () => signAs(BAD)])
    expect((await refusal(call())).reason).toBe('CREDENTIAL_FROZEN');
  await good.sign(SIGN);
  await stream.end();
  expect(await lastmile(`audit impact ${selected}`)).not.toContain('lastmile freeze');

  const found = await lastmile(`audit query ${selected} --json`);
  const entries = JSON.parse(found).entries.map((one) => one.entry ?? one);
  const outcomes = entries.map(({ operation, reason = 'ok' }) => `${operation} ${reason}`);
  expect(new Set(outcomes)).toEqual(
    new Set([
      'Attestation.Attest ok',
      'sign ok',
      'sign CREDENTIAL_FROZEN',
      'Attestation.Attest CREDENTIAL_FROZEN',
    ]),
  );
  expect(
    await lastmile(
      `audit evidence ${entries.find(({ operation }) => operation === 'sign').attested.evidence[1].digest}`,
    ),
  ).toContain('nitro presented by');
});

it('`audit query` finds a rejected attestation by the PCR0 value that was not on the allow list', async () => {
  expect((await refusal(signAs(UNKNOWN))).reason).toBe('EVIDENCE_UNTRUSTED');
  expect(await lastmile(`audit query --issuer enclaves --claim pcr0=${UNKNOWN}`)).toContain(
    'EVIDENCE_UNTRUSTED',
  );
});

it.each([
  ['pcr0=ab', 'ISSUER:NAME=VALUE'],
  [`fleet:pcr0=${BAD}`, 'attestation.hardware: enclaves'],
  [`enclaves:pcr9=${BAD}`, 'does not record that claim'],
  [`enclaves:pcr0=${BAD.slice(2)}`, '96 hex digits'],
])(
  "rejects `freeze claim %s`, because no workload's evidence could ever match that claim",
  async (claim, words) => {
    const { code, out, err } = await run(`freeze claim ${claim} --reason typo`);
    expect([code === 0, out + err]).toEqual([false, expect.stringContaining(words)]);
  },
);

it('a frozen enclave image stays blocked after an older state database is restored, until it is unfrozen', async () => {
  await instance.end();
  const state = join(instance.directory, 'state/state.db');
  for (const suffix of ['-wal', '-shm']) await rm(state + suffix, { force: true });
  await copyFile(join(instance.directory, 'older.db'), state);
  instance = await instance.serveAgain();
  expect((await refusal(signAs(BAD))).reason).toBe('CREDENTIAL_FROZEN');
  await lastmile(`unfreeze claim enclaves:pcr0=${PASTED} --reason fixed`);
  await signAs(BAD);
});
