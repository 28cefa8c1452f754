import { once } from 'node:events';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { afterEach, beforeAll, beforeEach, expect, it } from 'vitest';
import { SvidIssuer } from '../../../test/fakes/identity/svid-files.ts';
import { FakeBroker, refusal } from '../../../test/fakes/network/fake-broker.ts';
import { BROKER, OK, random, TransportFixture } from '../../../test/fakes/network/transport-fixture.ts';

let issuer: SvidIssuer;
let fixture: TransportFixture;
let other: FakeBroker;
const FROM_OTHER = { ...OK, random: Buffer.from('efgh') };

beforeAll(async () => {
  issuer = await SvidIssuer.create();
});
beforeEach(async () => {
  fixture = await TransportFixture.start(issuer);
  other = await FakeBroker.start(await issuer.issue(BROKER), issuer.certificate);
  other.answers.set('GenerateRandom', () => FROM_OTHER);
});
afterEach(async () => {
  await fixture.stop();
  await other.stop();
});

const open = (first = fixture.broker.target) =>
  fixture.open({ target: `${first},${other.target}`, deadlineMs: 30_000 }, { firstTarget: 0 });

it('uses one broker until it stops, then fails over', async () => {
  const transport = await open();
  expect((await random(transport)).random).toEqual(OK.random);
  await fixture.broker.stop();
  // A request sent just as the connection closes has an unknown outcome, and this one carries no request ID.
  await Promise.allSettled([random(transport)]);
  const answers = await Promise.all([random(transport), random(transport)]);
  expect(answers.map((answer) => answer.random)).toEqual([FROM_OTHER.random, FROM_OTHER.random]);
});

it('fails over on STATE_UNAVAILABLE but not on POLICY_DENIED', async () => {
  const transport = await open();
  fixture.broker.answers.set('GenerateRandom', () => Promise.reject(refusal('POLICY_DENIED', 'no')));
  for (const _ of [1, 2]) await expect(random(transport)).rejects.toMatchObject({ reason: 'POLICY_DENIED' });
  fixture.broker.answers.set('GenerateRandom', () => Promise.reject(refusal('STATE_UNAVAILABLE', 'no')));
  expect((await random(transport)).random).toEqual(FROM_OTHER.random);
});

it('fails over from an unresponsive broker before the deadline', async () => {
  const sockets: Socket[] = [];
  const silent = createServer((socket) => sockets.push(socket)).listen(0, '127.0.0.1');
  await once(silent, 'listening');
  try {
    const transport = await open(`127.0.0.1:${(silent.address() as AddressInfo).port}`);
    expect((await random(transport)).random).toEqual(FROM_OTHER.random);
  } finally {
    for (const socket of sockets) socket.destroy();
    silent.close();
  }
});

it('rejects a target list with an invalid address', async () => {
  await expect(fixture.open({ target: `${other.target},nowhere` })).rejects.toThrow(
    '`nowhere` is not host:port',
  );
});
