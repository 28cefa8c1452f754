/** Bearer token binding across the brokers of a cluster. */

import { afterEach, beforeEach, expect, test } from 'vitest';
import { MemoryCluster, type MemoryMember, once } from '../../../test/fakes/cluster/memory-cluster.ts';
import { portOf } from '../../state/sqlite/port.ts';
import { BearerRows } from '../../state/tables/bearer-rows.ts';
import type { Appraisal } from '../verifier/appraiser.ts';
import { createBearerBinder } from './bindings.ts';
import { type CredentialContent, Credentials } from './credentials.ts';
import { followRebinds } from './rebinds.ts';

const NOW = 1_000_000;
const JOB = 'spiffe://example.org/job';
const REBIND = { podUid: 'pod', maxPerHour: 5 };

let all: MemoryCluster;
let a: MemoryMember;
let b: MemoryMember;

beforeEach(async () => {
  all = new MemoryCluster(['a', 'b']);
  [a, b] = (await all.startAll()) as [MemoryMember, MemoryMember];
});
afterEach(() => all[Symbol.asyncDispose]());

function bind({ store }: MemoryMember, digest: string, key: string, rebind?: typeof REBIND) {
  const appraisal = { evidence: { digest, issuer: 'k8s', isBearer: true }, expiresAt: 2 * NOW, rebind };
  return createBearerBinder(portOf(BearerRows, store), () => NOW, true)([appraisal as Appraisal], JOB, key);
}

const credentials = () =>
  new Credentials({
    now: () => NOW,
    allowsSelfSigned: () => true,
    isSignerTrusted: () => true,
    isAuthorityTrusted: () => true,
  });

/** The revocation reason, at `at`, of a credential issued under the first binding of `t`. */
function revocation(at: Credentials): string | undefined {
  const content = {
    spiffeId: JOB,
    attested: { evidence: [] },
    notAfter: 2 * NOW,
    aliases: [],
    signers: [],
    bindings: [['t', 0]],
  };
  const { credential } = at.issue(content as unknown as CredentialContent).identity;
  return credential.type === 'issued' ? credential.revocation?.() : undefined;
}

test('accepts a bearer token from only one of two clients that present it concurrently at different brokers', async () => {
  const results = await Promise.allSettled([bind(a, 't', 'key 0'), bind(b, 't', 'key 1')]);
  const first = results.findIndex(({ status }) => status === 'fulfilled');
  expect(results[1 - first]).toMatchObject({ reason: { reason: 'EVIDENCE_REPLAYED' } });
  for (const member of [a, b]) {
    await expect(bind(member, 't', `key ${first}`)).resolves.toMatchObject({ rows: [{ number: 0 }] });
    await expect(bind(member, 't', `key ${1 - first}`)).rejects.toMatchObject({
      reason: 'EVIDENCE_REPLAYED',
    });
  }
});

test("during a database outage, accepts a bearer token only if it is already permanently bound to the caller's key", async () => {
  await bind(a, 't', 'key');
  await bind(a, 'movable', 'key', REBIND);
  await b.cluster.catchUp();
  b.line.isCut = true;
  await once(b, () => b.cluster.writeBlockedReason !== undefined);
  await expect(bind(b, 't', 'key')).resolves.toMatchObject({ rows: [{ digest: 't' }] });
  const refused = [bind(b, 't', 'thief'), bind(b, 'new', 'key'), bind(b, 'movable', 'key', REBIND)];
  expect(await Promise.allSettled(refused)).toMatchObject(
    Array(3).fill({ reason: { reason: 'STATE_UNAVAILABLE' } }),
  );
});

test('reusing a bearer token with a new client key revokes its earlier credentials on other brokers too, even during an upgrade', async () => {
  const old = credentials();
  using _ = followRebinds(a.cluster, portOf(BearerRows, a.store), old);
  await bind(b, 't', 'key', REBIND);
  await a.cluster.catchUp();
  expect(revocation(old)).toBeUndefined();
  const handed = old.handOver();
  await bind(b, 't', 'next key', REBIND);
  await a.cluster.catchUp();
  const next = credentials();
  using __ = followRebinds(a.cluster, portOf(BearerRows, a.store), next);
  await a.cluster.catchUp();
  next.takeOver(handed);
  expect([old, next].map(revocation)).toEqual(Array(2).fill('its bearer token was bound to another key'));
});

test('a binding outlasts a date that was ahead', async () => {
  await bind(a, 't', 'owner');
  const ahead = createBearerBinder(
    portOf(BearerRows, a.store),
    () => 1000 * NOW,
    true,
    () => NOW,
  );
  await ahead(
    [{ evidence: { digest: 'u', issuer: 'k8s', isBearer: true }, expiresAt: 1001 * NOW }],
    JOB,
    'owner',
  );
  await expect(bind(a, 't', 'thief')).rejects.toMatchObject({ reason: 'EVIDENCE_REPLAYED' });
});
