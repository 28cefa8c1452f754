/** Tests the real verifier process when it is killed, hung, flooded or no longer needed. */

import { existsSync } from 'node:fs';
import { afterAll, expect, test } from 'vitest';
import { configWith, github, openIssuers, outcome, spire } from '../../fakes/identity/issuers-fixture.ts';

const { reloader, appraiser, clock } = await openIssuers({}, 'process');
const pid = () => reloader.verifier.status!.pid!;
afterAll(() => reloader.close());

test('verifies JWTs that were submitted while the verifier child process was still starting', async () => {
  for (const issuer of [github, spire])
    expect((await issuer.showTo(appraiser)).spiffeId.id).toBe(issuer.spiffeId);
  expect(await outcome(github.showTo(appraiser, '\u00ff..'))).toMatch('EVIDENCE_INVALID');
});

test('a killed JWT verifier process fails its pending verification, then restarts and accepts JWTs from the same issuer', async () => {
  process.kill(pid(), 'SIGKILL');
  await expect(github.showTo(appraiser)).rejects.toMatchObject({
    reason: 'EVIDENCE_UNVERIFIABLE',
    outage: { fault: 'verifier-down', provider: 'verifier' },
  });
  expect(await outcome(github.showTo(appraiser))).toBe('accepted');
});

test('a hung verifier process queues up to 1024 requests until they time out, and is then replaced', async () => {
  process.kill(pid(), 'SIGSTOP');
  const jwt = github.mint();
  const asked = Array.from({ length: 1025 }, () => outcome(github.showTo(appraiser, jwt)));
  expect(await asked.pop()).toMatch('BUSY');
  clock.advance(15_000);
  expect([...new Set(await Promise.all(asked))]).toEqual([expect.stringContaining('EVIDENCE_UNVERIFIABLE')]);
  await expect.poll(() => reloader.verifier.status?.restarts, { timeout: 30_000 }).toBe(2);
  expect(await outcome(github.showTo(appraiser))).toBe('accepted');
});

test('the child process that verifies evidence runs only while an evidence issuer or JWT-SVID authentication is configured', async () => {
  const before = pid();
  await (await reloader.prepare(configWith({}, { issuers: [], jwt_svid: false }))).commit();
  expect([reloader.verifier.status, existsSync(`/proc/${before}`)]).toEqual([undefined, false]);
  expect(await outcome(github.showTo(appraiser))).toMatch('EVIDENCE_UNTRUSTED');
  await (await reloader.prepare(configWith())).commit();
  expect(await outcome(github.showTo(appraiser))).toBe('accepted');
});
