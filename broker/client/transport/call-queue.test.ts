import { afterEach, beforeEach, expect, it } from 'vitest';
import { FakeAttestation, unsignedJwt } from '../../../test/fakes/identity/fake-attestation.ts';
import { SvidIssuer } from '../../../test/fakes/identity/svid-files.ts';
import { refusal } from '../../../test/fakes/network/fake-broker.ts';
import { OK, TransportFixture } from '../../../test/fakes/network/transport-fixture.ts';
import { LastmileClient } from '../client.ts';

const issuer = await SvidIssuer.create();
let fixture: TransportFixture;
beforeEach(async () => {
  fixture = await TransportFixture.start(issuer);
});
afterEach(() => fixture.stop());

const open = async (maxInFlight) =>
  new LastmileClient(await fixture.open({ deadlineMs: 600_000, maxInFlight }));
const times = (count, call) => Promise.all(Array.from({ length: count }, call));

/** Makes the broker hold each call of `method` until `answer`. */
function hold(method, response = OK) {
  const arrived = Promise.withResolvers();
  const answered = Promise.withResolvers();
  const held = { count: 0, arrived: arrived.promise, answer: () => answered.resolve(response) };
  fixture.broker.answers.set(method, () => {
    held.count++;
    arrived.resolve();
    return answered.promise;
  });
  return held;
}

it('has at most `maxInFlight` calls at the broker, also while some are refused and retried', async () => {
  const seen = { calls: 0, open: 0, most: 0 };
  fixture.broker.answers.set('GenerateRandom', async () => {
    seen.most = Math.max(seen.most, ++seen.open);
    await new Promise(setImmediate);
    seen.open--;
    if (++seen.calls % 5 === 0) throw refusal('BUSY', 'no');
    return OK;
  });
  const client = await open(3);
  expect(await times(40, () => client.generateRandom(1))).toHaveLength(40);
  expect(seen.most).toBeLessThanOrEqual(3);
});

it('reports `performed: no` for a call whose deadline passes in the queue, and finishes queued calls after `close`', async () => {
  const held = hold('GenerateRandom');
  const client = await open(1);
  const calls = times(3, () => client.generateRandom(1));
  await held.arrived;
  const late = client.generateRandom(1, { deadlineMs: 1 });
  await expect(late).rejects.toMatchObject({ reason: 'DEADLINE_EXCEEDED', performed: 'no' });
  client.close();
  await expect(client.generateRandom(1)).rejects.toMatchObject({ reason: 'CLIENT_CLOSED' });
  held.answer();
  await calls;
  expect(held.count).toBe(3);
  await expect.poll(() => fixture.broker.openConnections, { timeout: 60_000 }).toBe(0);
});

it('gives no slot to a watch or a wait for approval', async () => {
  const watched = hold('WatchKeys', { cursor: 'c' });
  const waited = hold('Mac');
  const client = await open(1);
  const calls = [
    client.watchKeys().next(),
    client.mac({ key: 'k', message: 'm' }, { waitForApproval: true }),
  ];
  await Promise.all([watched.arrived, waited.arrived]);
  await client.generateRandom(1);
  watched.answer();
  waited.answer();
  await Promise.all(calls);
});

it('lets a source of evidence call the client while calls wait for the attestation', async () => {
  const attestation = new FakeAttestation(fixture.broker);
  fixture.broker.answers.set('Mac', () => OK);
  const client = await open(1);
  const get = () => client.mac({ key: 'k', message: 'm' }).then(() => unsignedJwt({ sub: 'alice' }));
  await using subject = client.onBehalfOf({ from: 'callback', get });
  expect(await times(5, () => subject.generateRandom(1))).toHaveLength(5);
  expect(attestation.issued).toHaveLength(1);
});

it('fails no call of a burst when the gateway sends GOAWAY', async () => {
  let calls = 0;
  fixture.broker.answers.set('GenerateRandom', () => {
    if (++calls % 100 === 0) fixture.broker.goAway();
    return OK;
  });
  const client = await open(16);
  expect(await times(350, () => client.generateRandom(1))).toHaveLength(350);
  expect(fixture.broker.accepted.length).toBeGreaterThan(1);
});
