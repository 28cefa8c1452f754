// @module-tag heavy

import { once } from 'node:events';
import net from 'node:net';
import { setTimeout as pause } from 'node:timers/promises';
import { afterEach, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { SvidIssuer, writeSvidFiles } from '../../../test/fakes/identity/svid-files.ts';
import { FakeBroker } from '../../../test/fakes/network/fake-broker.ts';
import {
  BROKER,
  OK,
  PAYMENTS,
  random,
  TransportFixture,
} from '../../../test/fakes/network/transport-fixture.ts';
import { codec } from '../../proto/codec.ts';

let issuer: SvidIssuer;
let fixture: TransportFixture;
beforeAll(async () => {
  issuer = await SvidIssuer.create();
});
beforeEach(async () => {
  fixture = await TransportFixture.start(issuer);
});
afterEach(() => fixture.stop());

describe('broker authentication', () => {
  async function posing(
    names: Parameters<SvidIssuer['issue']>[0],
    by: SvidIssuer = issuer,
  ): Promise<unknown> {
    await fixture.broker.stop();
    fixture.broker = await FakeBroker.start(await by.issue(names), issuer.certificate);
    fixture.broker.answers.set('GenerateRandom', () => OK);
    return random(await fixture.open()).then(
      () => 'answered',
      (error: unknown) => error,
    );
  }

  it('accepts the exact SPIFFE ID alongside DNS names', async () => {
    expect(
      await posing([
        { type: 'url', value: BROKER },
        { type: 'dns', value: 'lastmile.internal' },
      ]),
    ).toBe('answered');
  });

  it.each([
    ['another workload', [{ type: 'url', value: PAYMENTS }]],
    ['an ID with the expected one as a prefix', [{ type: 'url', value: `${BROKER}/x` }]],
    [
      'two IDs that include the expected one',
      [
        { type: 'url', value: BROKER },
        { type: 'url', value: PAYMENTS },
      ],
    ],
    [
      'matching DNS and IP names without a SPIFFE ID',
      [
        { type: 'dns', value: 'localhost' },
        { type: 'ip', value: '127.0.0.1' },
      ],
    ],
  ] as const)(
    'rejects a broker certificate for %s without sending the request or retrying',
    async (_what, names) => {
      const error = await posing([...names]);
      expect(error).toMatchObject({ reason: 'BROKER_UNTRUSTED', performed: 'no' });
      expect(fixture.broker.handshakes).toBeLessThanOrEqual(2);
    },
  );

  it("rejects a server certificate that has the broker's SPIFFE ID but comes from an untrusted CA", async () => {
    expect(await posing(BROKER, await SvidIssuer.create())).toMatchObject({ reason: 'BROKER_UNTRUSTED' });
  });
});

describe('diagnosis of refused handshakes', () => {
  it.each([
    [
      'SVID_EXPIRED',
      { notBefore: new Date(Date.now() - 7_200_000), notAfter: new Date(Date.now() - 3_600_000) },
    ],
    [
      'SVID_NOT_YET_VALID',
      { notBefore: new Date(Date.now() + 3_600_000), notAfter: new Date(Date.now() + 7_200_000) },
    ],
  ] as const)('reports %s without retrying', async (reason, validity) => {
    fixture.files = writeSvidFiles(
      fixture.directory,
      await issuer.issue(PAYMENTS, validity),
      issuer.certificate,
    );
    const error = await random(await fixture.open()).catch((e: unknown) => e);
    expect(error).toMatchObject({ reason, code: 'UNAUTHENTICATED', performed: 'no' });
    expect(fixture.broker.handshakes).toBeLessThanOrEqual(2);
    expect(fixture.broker.accepted).toEqual([]);
  });

  it('does not reconnect in the background after the broker refuses the TLS handshake', async () => {
    fixture.broker.admit = () => false;
    await random(await fixture.open()).catch(() => undefined);
    const { handshakes } = fixture.broker;
    // No event signals the absence of a dial, so wait. By default, gRPC would dial about eight times in this period.
    await pause(2_500);
    expect(fixture.broker.handshakes - handshakes).toBe(0);
  });

  it('reports SVID_UNTRUSTED for a certificate from a CA outside the bundle', async () => {
    const stranger = await SvidIssuer.create();
    fixture.files = writeSvidFiles(fixture.directory, await stranger.issue(PAYMENTS), issuer.certificate);
    await expect(random(await fixture.open())).rejects.toMatchObject({ reason: 'SVID_UNTRUSTED' });
  });

  it('reports SVID_FOREIGN_TRUST_DOMAIN for another trust domain', async () => {
    fixture.files = writeSvidFiles(
      fixture.directory,
      await issuer.issue('spiffe://example.com/x'),
      issuer.certificate,
    );
    fixture.broker.admit = () => false;
    await expect(random(await fixture.open())).rejects.toMatchObject({ reason: 'SVID_FOREIGN_TRUST_DOMAIN' });
  });

  it('reports SVID_INVALID when the broker refuses a certificate that looks valid locally', async () => {
    fixture.broker.admit = () => false;
    await expect(random(await fixture.open())).rejects.toMatchObject({
      reason: 'SVID_INVALID',
      performed: 'no',
    });
    expect(fixture.broker.handshakes).toBeLessThanOrEqual(3);
  });

  it('recovers when a restarting gateway drops two handshakes', async () => {
    fixture.broker.admit = () => fixture.broker.handshakes > 2;
    await random(await fixture.open());
    expect(fixture.broker.accepted).toHaveLength(2);
  });

  it('reports PROTOCOL_MISMATCH for a non-TLS server', async () => {
    const server = net.createServer((socket) =>
      socket.end('220 mail.example.org ESMTP\r\n').on('error', () => socket.destroy()),
    );
    server.listen(0, '127.0.0.1');
    await once(server, 'listening');
    const { port } = server.address() as net.AddressInfo;
    await expect(random(await fixture.open({ target: `127.0.0.1:${port}` }))).rejects.toMatchObject({
      reason: 'PROTOCOL_MISMATCH',
      performed: 'no',
    });
    server.close();
  });

  it('reports PROTOCOL_MISMATCH for a server limited to TLS 1.2', async () => {
    await fixture.broker.stop();
    fixture.broker = await FakeBroker.start(await issuer.issue(BROKER), issuer.certificate, {
      minVersion: 'TLSv1.2',
      maxVersion: 'TLSv1.2',
    });
    await expect(random(await fixture.open())).rejects.toMatchObject({
      reason: 'PROTOCOL_MISMATCH',
      performed: 'no',
    });
  });
});

describe('undecodable responses', () => {
  it('fails with INTERNAL and an unknown outcome', async () => {
    const { encode } = codec<object, never>('lastmile.v1.GenerateRandomRequest');
    const decode = (): never => {
      throw new RangeError('cut short');
    };
    const method = {
      path: '/lastmile.v1.KeyUse/GenerateRandom',
      hasRequestId: false,
      request: { encode, decode },
      response: { encode, decode },
    };
    await expect((await fixture.open()).unary(method, {}, {})).rejects.toMatchObject({
      reason: 'INTERNAL',
      performed: 'unknown',
      message: expect.stringContaining('cut short'),
    });
  });
});

describe('close', () => {
  it('lets calls in flight finish and refuses new ones', async () => {
    const release = Promise.withResolvers<void>();
    const arrived = Promise.withResolvers<void>();
    fixture.broker.answers.set('GenerateRandom', async () => {
      arrived.resolve();
      await release.promise;
      return OK;
    });
    const t = await fixture.open();
    const pending = random(t);
    await arrived.promise;
    t.close();
    await expect(random(t)).rejects.toMatchObject({ reason: 'CLIENT_CLOSED', performed: 'no' });
    release.resolve();
    await expect(pending).resolves.toMatchObject({ random: OK.random });
  });
});
