/** Runs each compromise runbook after the stolen identity or key was used. The tests share one broker and run in order. */

import { generateKeyPairSync, sign } from 'node:crypto';
import { cpSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { startInstance } from '../../fakes/instance/instance.ts';
import { issueSvid, PAYMENTS } from '../../fakes/instance/instance-clients.ts';
import { OnCall } from './on-call.ts';

const LONG = { timeout: 180_000 };
let at: OnCall;

beforeAll(async () => {
  at = new OnCall(await startInstance());
  mkdirSync(at.file('archive'));
  await at.signs();
  await at.types('encrypt payments/data message --out archive/one --as payments');
  await at.types('audit verifier-key --out log.vkey');
});
afterAll(() => at?.instance.stop());

it('workload-compromised.md blocks the stolen certificate and restores the workload', LONG, async () => {
  const runbook = at.open('workload-compromised.md');
  const pki = join(at.instance.directory, 'pki');
  cpSync(pki, at.file('loot'), { recursive: true });
  await at.types('decrypt payments/data archive/one --as payments');
  await at.types(
    'sign-certificate payments/ca --self --profile root --subject CN=ca --as payments --out ca.pem',
  );

  await runbook.follow('Symptoms');
  await runbook.follow('1.');
  const frozenBy = Date.now();
  runbook.shows('Impact', await at.signs(1));
  await at.types('sign billing/invoices message --as billing');
  for (const step of ['2.', '3.', '4.']) await runbook.follow(step);
  await runbook.follow('6.');
  // A certificate's date has whole seconds, and `issueSvid` backdates it by five minutes.
  await expect.poll(() => Date.now(), { timeout: 30_000 }).toBeGreaterThan(frozenBy + 1000);
  await issueSvid(at.instance, 'payments', { spiffeId: PAYMENTS }, { now: Date.now() + 300_000 });
  const report = await runbook.follow('7.');
  expect(report).toContain('assumes that the issuer has revoked');
  expect(report).not.toContain('lastmile freeze');

  await runbook.next('Multiple workloads');
  expect(await at.types('sign billing/invoices message --as billing', 1)).toContain('CREDENTIAL_FROZEN');
  await runbook.next('Multiple workloads');
  await runbook.follow('Verify recovery');
  await at.signs();
  expect(
    await at.types(
      'sign payments/jwt message --as payments --certificate loot/payments.crt --private-key loot/payments.key',
      1,
    ),
  ).toContain('CREDENTIAL_FROZEN');
  expect(runbook.left()).toEqual([]);
});

it('key-compromised.md replaces the stolen key and keeps data readable', LONG, async () => {
  const runbook = at.open('key-compromised.md');
  // The lookup uses only the signature, so any key can stand in for the stolen one.
  const { privateKey: key } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  writeFileSync(
    at.file('suspect.sig'),
    sign('sha256', Buffer.from('forged'), { key, dsaEncoding: 'ieee-p1363' }),
  );

  await runbook.follow('Symptoms');
  await runbook.follow('1.');
  runbook.shows('Impact', await at.signs(1));
  await runbook.follow('Steps');
  await at.types('verify payments/jwt message --signature message.sig --key-version 1 --as payments', 1);
  await at.signs();

  await at.types('keys prepare payments/webhook --reason earlier');
  await at.types('keys activate payments/webhook@2 --reason earlier');
  expect(await runbook.follow('Token compromise')).toContain('payments/webhook@1 is permanently disabled');
  await runbook.follow('Verify recovery');
  await at.signs();
  expect(await at.types('decrypt payments/data archive/one --as payments')).toBe('a message');
  const left = (await at.types('audit impact --token a')).match(
    /^ +\S+@\d+ +(?!withdrawn)\S.*may be stolen/gm,
  );
  expect(left).toEqual([expect.stringContaining('lastmile/log@1')]);
  expect(runbook.left()).toEqual([]);
});
