import { createPublicKey } from 'node:crypto';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { AttestingFixture, type Party } from '../../../test/fakes/identity/attesting-fixture.ts';
import { API, policyOf } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { ALICE, OPERATORS_POLICY } from '../../../test/fakes/key-use/operator-services.ts';
import { credentialKeyOf } from '../../identity/credential-key.ts';

const OLD = 'a'.repeat(64);
const OLDER = 'b'.repeat(64);
let broker: AttestingFixture;
let operator: Party;

beforeEach(async () => {
  broker = new AttestingFixture(['one']).start();
  broker.policy = policyOf(`${OPERATORS_POLICY}rules:
  - { id: app, workloads: ["${API}"], keys: [app/k], operations: [sign] }`);
  await broker.create('app/k', 'ES256');
  operator = await broker.connect({ spiffeId: ALICE });
});
afterEach(() => broker.close());

const keyOf = ({ key }: Party) => credentialKeyOf(createPublicKey(key));
const sign = async (party: Party, shown: Parameters<typeof broker.call>[3] = {}) =>
  (await broker.call(party, 'Sign', { key: 'app/k', algorithm: 'ES256', message: Buffer.from('pay') }, shown))
    .reason;
const change = async (method: 'Freeze' | 'Unfreeze', subject: string, more = {}) =>
  (await broker.call(operator, method, { kind: 'credential', subject, reason: 'INC-1', ...more })).reason;

it('blocks a key on open connections until its last frozen certificate is lifted', async () => {
  const thief = await broker.connect({ spiffeId: API });
  for (const subject of [OLD, OLDER]) await change('Freeze', subject, { credentialKey: keyOf(thief) });
  expect(await sign(thief)).toBe('CREDENTIAL_FROZEN');
  expect(await sign(await broker.connect({ spiffeId: API }))).toBe('OK');
  expect(await change('Unfreeze', OLD)).toBe('OK');
  expect(await change('Unfreeze', keyOf(thief))).toBe('REQUEST_INVALID');
  expect(await sign(thief)).toBe('CREDENTIAL_FROZEN');
  await change('Unfreeze', OLDER);
  await change('Freeze', OLD);
  expect(await sign(thief)).toBe('OK');
});

it('logs the key of an attested credential, and blocks the credential by it', async () => {
  const job = await broker.connect();
  const credential = await broker.attest(job, [broker.mint()]);
  expect(await sign(job, credential)).toBe('OK');
  expect(broker.log.uses.at(-1)?.credentialKey).toBe(keyOf(job));
  await change('Freeze', keyOf(job));
  expect(await sign(job, credential)).toBe('CREDENTIAL_FROZEN');
});

it('issues no credential to a frozen key', async () => {
  const job = await broker.connect();
  await change('Freeze', keyOf(job));
  expect(await broker.attest(job, [broker.mint()])).toMatchObject({ reason: 'CREDENTIAL_FROZEN' });
});

it.each([
  { credentialKey: 'abc' },
  { keyOnly: true },
  { kind: 'key', subject: 'app/k', credentialKey: OLD },
  { subject: `${OLD}/key/${OLDER}` },
])('refuses %o', async (more) => expect(await change('Freeze', OLD, more)).toBe('REQUEST_INVALID'));
