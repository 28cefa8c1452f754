/** Runs `freeze credential` against a broker whose workload has several certificates for one key. */

import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { reissueCertificate } from '../../../broker/server/ca/pki.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, runLastmile, startInstance } from '../../fakes/instance/instance.ts';
import { BILLING, fingerprint, PAYMENTS } from '../../fakes/instance/instance-clients.ts';

let instance: RunningInstance;
const at = (name: string) => join(instance.directory, 'pki', name);
const read = (name: string) => readFileSync(at(name), 'utf8');
const run = (...words: string[]) =>
  runLastmile([...words, '--instance', instance.directory, '--timeout', '60']);
const change = (...words: string[]) => run(...words, '--reason', 'INC-1', '--as', 'operator');
const sign = (certificate: string) =>
  run(
    ...['sign', 'payments/jwt', at('ca.crt'), '--algorithm', 'ES256', '--as', 'payments'],
    ...['--certificate', at(`${certificate}.crt`), '--private-key', at('payments.key')],
  );

beforeAll(async () => {
  instance = await startInstance();
  const ca = { certificatePem: read('ca.crt'), keyPem: read('ca.key') };
  for (const name of ['renewed', 'unused'])
    writeFileSync(at(`${name}.crt`), await reissueCertificate(ca, read('payments.crt'), Date.now()));
  await sign('payments');
});
afterAll(() => instance?.stop());

it('freezes a key that it finds in the log or a file, across a crash, until both certificates are lifted', async () => {
  const used = fingerprint(instance, 'payments');
  const unused = fingerprint(instance, 'unused');
  const printed = await change('freeze', 'credential', used, unused);
  expect(printed).toContain(`${used} was last seen at`);
  expect(printed).toContain(`the public key of ${unused} is unknown`);
  await expect(sign('renewed')).rejects.toThrow('CREDENTIAL_FROZEN');
  expect(await change('freeze', 'credential', at('unused.crt'))).not.toContain('warning');
  await instance.end('SIGKILL');
  instance = await instance.serveAgain();
  expect(await run('freezes', '--as', 'operator')).toContain(`${used} covers the public key`);
  expect(await change('unfreeze', 'credential', used)).toContain(`until you unfreeze credential ${unused}`);
  await expect(sign('renewed')).rejects.toThrow('CREDENTIAL_FROZEN');
  await change('unfreeze', 'credential', at('unused.crt'));
  await sign('renewed');
});

it.each([
  ['workload', `${PAYMENTS}s`, `Did you mean ${PAYMENTS}?`],
  ['subject', `${PAYMENTS}2`, `Did you mean ${PAYMENTS}?`],
])('exits 5 for the unknown %s %s, which it freezes all the same', async (kind, subject, warning) => {
  const words = ['freeze', kind, subject, '--reason', 'INC-1', '--as', 'operator', '--instance', '.'];
  expect(await typeIn(instance.directory, words)).toMatchObject({
    code: 5,
    err: expect.stringContaining(warning),
  });
  expect(await run('freezes', '--as', 'operator')).toContain(subject);
});

it('exits 5 for a fingerprint with one wrong digit', async () => {
  const mistyped = fingerprint(instance, 'payments').replace(/^./, (digit) => (digit === '0' ? '1' : '0'));
  await expect(change('freeze', 'credential', mistyped)).rejects.toThrow('stops no caller that is known');
});

it('says when a subject was last seen, and accepts an unseen workload that resembles no other', async () => {
  expect(JSON.parse(await change('freeze', 'workload', BILLING, '--json'))[0].match).toEqual({ gaps: [] });
  expect(await change('freeze', 'key', 'payments/jwt')).toContain('last seen');
  expect(await change('freeze', 'token', 'b')).toContain('last seen');
  await expect(change('freeze', 'credential', at('ca.crt'))).rejects.toThrow('only CA certificates');
});

it('warns the last administrator, who can lift any freeze except with a frozen key', async () => {
  expect(await change('freeze', 'trust-domain', 'example.org')).toContain(
    'lastmile unfreeze trust-domain example.org',
  );
  await change('unfreeze', 'trust-domain', 'example.org');
  const own = fingerprint(instance, 'operator');
  expect(await change('freeze', 'credential', own)).toContain('--new-key');
  const ca = { certificatePem: read('ca.crt'), keyPem: read('ca.key') };
  writeFileSync(at('operator.crt'), await reissueCertificate(ca, read('operator.crt'), Date.now()));
  await expect(change('unfreeze', 'credential', own)).rejects.toThrow('CREDENTIAL_FROZEN');
});
