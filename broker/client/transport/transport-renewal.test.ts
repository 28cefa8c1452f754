// @module-tag heavy

import { rmSync, writeFileSync } from 'node:fs';
import { setTimeout as pause } from 'node:timers/promises';
import { afterEach, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { SvidIssuer, writeSvidFiles } from '../../../test/fakes/identity/svid-files.ts';
import { FakeBroker, refusal } from '../../../test/fakes/network/fake-broker.ts';
import {
  BROKER,
  OK,
  PAYMENTS,
  random,
  TransportFixture,
} from '../../../test/fakes/network/transport-fixture.ts';
import type { Transport } from './transport.ts';

let issuer: SvidIssuer;
let fixture: TransportFixture;
/** Serial number of the SVID that the last call came with. */
let lastSerial: string | undefined;
beforeAll(async () => {
  issuer = await SvidIssuer.create();
});
beforeEach(async () => {
  fixture = await TransportFixture.start(issuer);
  answer();
});
afterEach(() => fixture.stop());

function answer(broker: FakeBroker = fixture.broker): void {
  broker.answers.set('GenerateRandom', (_request, { peerCertificate }) => {
    lastSerial = peerCertificate?.serialNumber;
    return OK;
  });
}

/** Rotates the SVID files without exposing a half-written state. */
async function renew(validity = {}, by: SvidIssuer = issuer, roots: string = by.certificate): Promise<void> {
  fixture.files = writeSvidFiles(fixture.directory, await by.issue(PAYMENTS, validity), roots);
}

/** Calls until the broker sees an SVID other than `serial`. Every call must succeed. */
async function callsUntilAfter(t: Transport, serial: string | undefined): Promise<void> {
  while (lastSerial === serial) await random(t);
}

const past = { notBefore: new Date(Date.now() - 7_200_000), notAfter: new Date(Date.now() - 1000) };

describe('SVID renewal', () => {
  it('switches to a new connection once it is ready and lets in-flight calls finish', async () => {
    let now = 0;
    const t = await fixture.open({}, { now: () => now });
    const release = Promise.withResolvers<void>();
    const arrived = Promise.withResolvers<void>();
    fixture.broker.answers.set('GenerateRandom', async (_request, { peerCertificate }) => {
      lastSerial = peerCertificate?.serialNumber;
      arrived.resolve();
      await release.promise;
      return OK;
    });
    const old = random(t);
    await arrived.promise;
    answer();
    await renew();
    now = 1000;
    const first = lastSerial;
    // The first call after the change waits for no handshake.
    await random(t);
    expect(lastSerial).toBe(first);
    await callsUntilAfter(t, first);
    expect(fixture.broker.openConnections).toBe(2);
    release.resolve();
    await expect(old).resolves.toMatchObject({ random: OK.random });
    expect(t.svid).toMatchObject({ spiffeId: PAYMENTS, refusal: undefined });
  });

  it('keeps using the old SVID and reports why if the broker refuses the new one', async () => {
    let now = 0;
    const t = await fixture.open({}, { now: () => now });
    await random(t);
    const first = lastSerial;
    const next = await SvidIssuer.create();
    // The broker's bundle lacks the next CA. The client's bundle has both.
    await renew({}, next, `${issuer.certificate}\n${next.certificate}`);
    now = 1000;
    while (t.svid.refusal === undefined) await random(t);
    expect(lastSerial).toBe(first);
    expect(t.svid.refusal).toMatchObject({
      performed: 'no',
      message: expect.stringMatching(/refused the handshake/),
    });
    await random(t);
    expect(lastSerial).toBe(first);
  });

  it('retries a refused SVID after a delay, not on every call', async () => {
    let now = 0;
    const t = await fixture.open({}, { now: () => now });
    await random(t);
    const first = lastSerial;
    fixture.broker.admit = () => false;
    await renew();
    now = 1000;
    while (t.svid.refusal === undefined) await random(t);
    const { handshakes } = fixture.broker;
    fixture.broker.admit = () => true;
    now = 5000;
    for (let n = 0; n < 20; n++) await random(t);
    expect(fixture.broker.handshakes).toBe(handshakes);
    now = 6000;
    await callsUntilAfter(t, first);
    expect(t.svid.refusal).toBeUndefined();
  });

  it('drops the old connection immediately when its root is removed from the bundle', async () => {
    let now = 0;
    const t = await fixture.open({}, { now: () => now });
    await random(t);
    const next = await SvidIssuer.create();
    await renew({}, next);
    now = 1000;
    // The broker still presents a certificate from the removed root.
    await expect(random(t)).rejects.toMatchObject({ reason: 'BROKER_UNTRUSTED', performed: 'no' });
  });

  it('rereads the SVID files before reconnecting, even if it has just checked them', async () => {
    const t = await fixture.open({}, { now: () => 0 });
    await random(t);
    const first = lastSerial;
    await renew();
    fixture.broker.cut();
    while (fixture.broker.openConnections > 0) await pause(1);
    await random(t).catch(() => random(t));
    expect(lastSerial).not.toBe(first);
    expect(new Set(fixture.broker.acceptedSerials).size).toBe(2);
  });

  it('rereads the files immediately when the broker refuses the handshake', async () => {
    await renew(past);
    const t = await fixture.open({}, { now: () => 0 });
    await renew();
    await expect(random(t)).resolves.toMatchObject({ random: OK.random });
  });

  it('rereads the files immediately when a call fails with SVID_EXPIRED', async () => {
    const t = await fixture.open({}, { now: () => 0 });
    await random(t);
    const first = lastSerial;
    fixture.broker.answers.set('GenerateRandom', (_request, { peerCertificate }) => {
      lastSerial = peerCertificate?.serialNumber;
      if (lastSerial === first) throw refusal('SVID_EXPIRED', 'no');
      return OK;
    });
    await renew();
    await expect(random(t)).resolves.toMatchObject({ random: OK.random });
    expect(lastSerial).not.toBe(first);
  });

  it('does not retry after SVID_EXPIRED if the broker may already have performed the operation', async () => {
    const t = await fixture.open({}, { now: () => 0 });
    let calls = 0;
    fixture.broker.answers.set('GenerateRandom', () => {
      calls++;
      throw refusal('SVID_EXPIRED', 'unknown');
    });
    await renew();
    await expect(random(t)).rejects.toMatchObject({ reason: 'SVID_EXPIRED', performed: 'unknown' });
    expect(calls).toBe(1);
  });

  it('the SVID_EXPIRED error also explains why the renewed SVID on disk cannot be used', async () => {
    await renew(past);
    const t = await fixture.open();
    writeFileSync(fixture.files.keyFile, (await issuer.issue(PAYMENTS)).key, { mode: 0o600 });
    await expect(random(t)).rejects.toMatchObject({
      reason: 'SVID_EXPIRED',
      message: expect.stringMatching(
        /expired at .*; the SVID now in the files cannot be used: .*is not the private key/,
      ),
    });
    expect(t.svid.refusal).toMatchObject({ reason: 'SVID_INVALID' });
    rmSync(fixture.files.certificateFile);
    await expect(random(t)).rejects.toMatchObject({ message: expect.stringContaining('ENOENT') });
  });

  it('fails no call when three-second SVIDs are renewed every second', async () => {
    // The fake clock runs ahead of the real one, which OpenSSL checks certificates against.
    let now = Date.now() + 600_000;
    const short = () => ({ notAfter: new Date(now + 3000) });
    await renew(short());
    // Like the real broker, reject an expired identity even on an established connection.
    fixture.broker.answers.set('GenerateRandom', (_request, { peerCertificate }) => {
      if (Date.parse(peerCertificate?.valid_to ?? '') <= now) throw refusal('SVID_EXPIRED', 'no');
      lastSerial = peerCertificate?.serialNumber;
      return OK;
    });
    const t = await fixture.open({}, { now: () => now, wall: () => now });
    await random(t);
    for (let renewal = 0; renewal < 5; renewal++) {
      now += 1000;
      await renew(short());
      await callsUntilAfter(t, lastSerial);
      for (let call = 0; call < 20; call++) await random(t);
    }
    expect(new Set(fixture.broker.acceptedSerials).size).toBe(6);
    await expect.poll(() => fixture.broker.openConnections, { timeout: 30_000 }).toBe(1);
  });
});

describe('close', () => {
  it('also closes a pending connection for a renewed SVID', async () => {
    let now = 0;
    const t = await fixture.open({}, { now: () => now });
    await random(t);
    await renew();
    now = 1000;
    await random(t);
    t.close();
    while (fixture.broker.openConnections > 0) await pause(1);
    await expect(random(t)).rejects.toMatchObject({ reason: 'CLIENT_CLOSED' });
  });
});

it('still verifies the broker’s SPIFFE ID after a renewal', async () => {
  let now = 0;
  const t = await fixture.open({}, { now: () => now });
  await random(t);
  const { port } = fixture.broker;
  await fixture.broker.stop();
  fixture.broker = await FakeBroker.start(await issuer.issue(PAYMENTS), issuer.certificate, { port });
  answer();
  await renew();
  now = 1000;
  await expect(random(t)).rejects.toMatchObject({
    reason: 'BROKER_UNTRUSTED',
    message: expect.stringContaining(BROKER),
  });
});
