// @module-tag heavy

import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { FakeAttestation, unsignedJwt } from '../../../test/fakes/identity/fake-attestation.ts';
import { SvidIssuer, writeSvidFiles } from '../../../test/fakes/identity/svid-files.ts';
import { refusal } from '../../../test/fakes/network/fake-broker.ts';
import { PAYMENTS, TransportFixture } from '../../../test/fakes/network/transport-fixture.ts';
import { type ConnectOptions, LastmileClient } from '../client.ts';

const issuer = await SvidIssuer.create();
let fixture: TransportFixture;
let broker: FakeAttestation;
let now: number;
let minted = 0;
beforeEach(async () => {
  fixture = await TransportFixture.start(issuer);
  broker = new FakeAttestation(fixture.broker);
  now = 0;
});
afterEach(() => fixture.stop());

const evidence = { from: 'callback', get: () => unsignedJwt({ jti: minted++ }) } as const;
const open = async (options: Partial<ConnectOptions> = { evidence }) =>
  new LastmileClient(await fixture.open({ deadlineMs: 30_000, ...options }, { now: () => now }));
/** Returns the credential that a call was sent with. */
const shown = async (client: LastmileClient, options = {}) =>
  Buffer.from((await client.generateRandom(1, options)).random).toString();
const ofMany = async (client: LastmileClient) => [
  ...new Set(await Promise.all(Array.from({ length: 10 }, () => shown(client)))),
];
/** Unlike `expect.poll`, fails with the first call that fails. */
async function callUntil(
  isDone: (credential: string) => boolean,
  call: () => Promise<string>,
): Promise<void> {
  if (!isDone(await call())) await callUntil(isDone, call);
}
const refuseAttest = (reason: string): void => {
  broker.onAttest = () => Promise.reject(refusal(reason, 'no'));
};
async function renewSvid(trustBundle = issuer.certificate): Promise<void> {
  writeSvidFiles(fixture.directory, await issuer.issue(PAYMENTS), trustBundle);
  now += 1000;
}

describe('credential management', () => {
  test('shares one credential across calls and renews it in the background at half its lifetime', async () => {
    const client = await open();
    expect(await ofMany(client)).toEqual(['0']);
    const held = Promise.withResolvers<void>();
    broker.onAttest = () => held.promise;
    now = 300_000;
    await callUntil(
      () => broker.attempts === 2,
      () => shown(client),
    );
    expect(await ofMany(client)).toEqual(['0']);
    held.resolve();
    await callUntil(
      (credential) => credential === '1',
      () => shown(client),
    );
    expect(broker.attempts).toBe(2);
    expect(broker.issued[1]?.evidence).not.toEqual(broker.issued[0]?.evidence);
  });

  test('keeps using the credential if renewal fails, and fails calls once it expires', async () => {
    const client = await open();
    await shown(client);
    refuseAttest('EVIDENCE_UNTRUSTED');
    now = 300_000;
    await callUntil(
      () => client.svid.refusal?.reason === 'EVIDENCE_UNTRUSTED',
      () => shown(client),
    );
    expect(await ofMany(client)).toEqual(['0']);
    now = 600_000;
    for (let n = 0; n < 3; n++)
      await expect(shown(client)).rejects.toMatchObject({ reason: 'EVIDENCE_UNTRUSTED', performed: 'no' });
    expect(broker.attempts).toBe(3);
    broker.onAttest = () => undefined;
    now += 1000;
    expect([await shown(client), client.svid.refusal]).toEqual(['1', undefined]);
  });

  test.each(['INVALID', 'EXPIRED', 'REVOKED'])(
    're-attests once, transparently, after CREDENTIAL_%s',
    async (reason) => {
      const client = await open();
      await shown(client);
      broker.refused.set('0', `CREDENTIAL_${reason}`);
      expect(await ofMany(client)).toEqual(['1']);
      expect(broker.attempts).toBe(2);
    },
  );

  test('does not attest for a new credential after CREDENTIAL_FROZEN', async () => {
    const client = await open();
    broker.refused.set('0', 'CREDENTIAL_FROZEN');
    for (let n = 0; n < 2; n++)
      await expect(shown(client)).rejects.toMatchObject({ reason: 'CREDENTIAL_FROZEN' });
    expect(broker.attempts).toBe(1);
  });

  test('retries attestation after a lost connection and an unavailable verifier', async () => {
    const steps = [() => fixture.broker.cut(), () => Promise.reject(refusal('EVIDENCE_UNVERIFIABLE', 'no'))];
    broker.onAttest = () => steps.shift()?.();
    const performed = new Set<string>();
    const onRetry = (_: number, error: { performed: string }): void => {
      now += 100;
      performed.add(error.performed);
    };
    expect([await shown(await open(), { onRetry }), ...performed]).toEqual(['1', 'no']);
  });

  test('completes attestation for other calls when the initiating call is cancelled', async () => {
    const client = await open();
    const first = new AbortController();
    broker.onAttest = () => first.abort();
    const outcomes = await Promise.allSettled([shown(client, { signal: first.signal }), shown(client)]);
    expect(outcomes).toMatchObject([{ reason: { reason: 'CANCELLED', performed: 'no' } }, { value: '0' }]);
  });

  test('names attestation as the cause of a missed deadline', async () => {
    const client = await open({});
    await shown(client);
    await using late = client.onBehalfOf({
      from: 'callback',
      get: () => Promise.withResolvers<string>().promise,
    });
    await expect(shown(late, { deadlineMs: 20 })).rejects.toMatchObject({
      reason: 'DEADLINE_EXCEEDED',
      performed: 'no',
      message: expect.stringContaining('attesting'),
    });
  });

  test('renews the credential of a stream, and replaces it when the broker rejects it', async () => {
    await using stream = (await open()).signStream();
    const sign = async () =>
      Buffer.from(
        (await stream.sign({ key: 'k', algorithm: 'ES256', message: Buffer.of(1) })).signature,
      ).toString();
    expect(await sign()).toBe('0');
    now = 300_000;
    await callUntil((credential) => credential === '1', sign);
    broker.refused.set('1', 'CREDENTIAL_INVALID');
    expect(await sign()).toBe('2');
  });

  test('obtains a new credential if the current one expires while the client is watching for key changes', async () => {
    fixture.broker.answers.set('WatchKeys', ({ cursor }, { metadata }) => {
      const [credential] = metadata.get('lastmile-credential');
      if (cursor === credential) throw refusal('CREDENTIAL_EXPIRED', 'no');
      return { cursor: credential, leftOff: Number(credential) };
    });
    const watch = (await open()).watchKeys();
    for (const leftOff of [0, 1, 2]) expect((await watch.next()).value).toMatchObject({ leftOff });
  });

  test('re-attests with a renewed SVID and closes the old connection', async () => {
    const client = await open();
    await shown(client);
    await renewSvid();
    await callUntil(
      (credential) => credential === '1',
      () => shown(client),
    );
    expect(broker.issued[1]?.jkt).not.toBe(broker.issued[0]?.jkt);
    await expect.poll(() => fixture.broker.openConnections, { timeout: 20_000 }).toBe(1);
    client.close();
    await expect.poll(() => fixture.broker.openConnections, { timeout: 20_000 }).toBe(0);
  });
});

describe('onBehalfOf', () => {
  const [alice, bob] = [unsignedJwt({ sub: 'alice' }), unsignedJwt({ sub: 'bob' })];

  test("uses a separate credential for each subject on one connection, and neither of them for the workload's own calls", async () => {
    const client = await open({});
    const [forAlice, forBob] = [client.onBehalfOf(alice), client.onBehalfOf(bob)];
    const credentials = await Promise.all([forAlice, forBob, client].map((one) => shown(one)));
    expect(credentials.map((one) => broker.issued[Number(one)]?.subject)).toEqual([alice, bob, undefined]);
    forAlice.close();
    await expect(shown(forAlice)).rejects.toMatchObject({ reason: 'CLIENT_CLOSED' });
    expect([await shown(forBob), fixture.broker.accepted.length]).toEqual([credentials[1], 1]);
    client.close();
    await expect(shown(forBob)).rejects.toMatchObject({ reason: 'CLIENT_CLOSED' });
  });

  test('never falls back to the workload’s own identity when the token is missing', async () => {
    const client = await open({});
    expect(() => client.onBehalfOf(undefined as never)).toThrow('onBehalfOf.from');
    await expect(shown(client.onBehalfOf(''))).rejects.toMatchObject({ reason: 'EVIDENCE_UNAVAILABLE' });
  });

  test('keeps its original client key for delegated requests after an SVID renewal, unless a root leaves the trust bundle', async () => {
    const twoRoots = `${issuer.certificate}\n${(await SvidIssuer.create()).certificate}`;
    await renewSvid(twoRoots);
    const client = (await open({})).onBehalfOf(alice);
    await shown(client);
    await renewSvid(twoRoots);
    await callUntil(
      (credential) => credential === '1',
      () => shown(client),
    );
    expect(broker.issued[1]?.jkt).toBe(broker.issued[0]?.jkt);
    broker.refused.set('1', 'PROOF_INVALID');
    await expect(shown(client)).rejects.toMatchObject({ reason: 'PROOF_INVALID' });
    await renewSvid();
    expect(await shown(client)).toBe('2');
    expect(broker.issued[2]?.jkt).not.toBe(broker.issued[0]?.jkt);
  });
});
